# Mounts the volume of a stopped node for an hour, to save or reset its data. docs/kubernetes.md has the commands.
apiVersion: v1
kind: Pod
metadata:
  name: conclave-rescue
spec:
  terminationGracePeriodSeconds: 1
  restartPolicy: Never
  enableServiceLinks: false
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: rescue
      image: conclave:0.10.0
      # The image has no `sleep`. No node runs in this pod, so this command only waits.
      args: [ready, --wait, 1h]
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /data}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-conclave-0}
