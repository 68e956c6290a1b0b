# A pod with the program and a shell, in which containers_kubernetes.py creates the secret and calls the service.
apiVersion: v1
kind: Pod
metadata:
  name: client
spec:
  restartPolicy: Never
  enableServiceLinks: false
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 1
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile: {type: RuntimeDefault}
  initContainers:
    - name: tools
      image: busybox:1.37-musl
      command: [busybox, sh, -c, "busybox cp /bin/busybox /tools && /tools/busybox --install -s /tools"]
      securityContext: &restricted
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      volumeMounts: &mounts
        - {name: tools, mountPath: /tools}
  containers:
    - name: client
      image: conclave:0.10.0
      env:
        - {name: PATH, value: "/usr/bin:/tools"}
      workingDir: /tools
      command: [/tools/sleep, "7200"]
      resources:
        requests: {cpu: 50m}
      securityContext: *restricted
      volumeMounts: *mounts
  volumes:
    - {name: tools, emptyDir: {}}
