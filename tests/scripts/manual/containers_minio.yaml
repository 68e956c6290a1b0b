# MinIO with the bucket and the keys of docs/kubernetes.md, for containers_kubernetes.py.
apiVersion: v1
kind: Pod
metadata:
  name: minio
  labels: {app.kubernetes.io/name: minio}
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
    - name: bucket
      image: busybox:1.37-musl
      command: [busybox, mkdir, -p, /work/objects/acme]
      securityContext: &restricted
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      volumeMounts: &mounts
        - {name: work, mountPath: /work}
  containers:
    - name: minio
      image: MINIO_IMAGE
      command: [minio, server, --quiet, /work/objects]
      env:
        - {name: HOME, value: /work}
        - {name: MINIO_ROOT_USER, value: your-key-id}
        - {name: MINIO_ROOT_PASSWORD, value: your-secret-key}
        - {name: MINIO_UPDATE, value: "off"}
        - {name: MINIO_BROWSER, value: "off"}
      readinessProbe:
        httpGet: {path: /minio/health/ready, port: 9000}
      securityContext: *restricted
      volumeMounts: *mounts
  volumes:
    - {name: work, emptyDir: {}}
