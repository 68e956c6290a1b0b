# Mounts the volume of backups.yaml for an hour, to copy files out. docs/containers.md has the commands.
apiVersion: v1
kind: Pod
metadata:
  name: conclave-fetch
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
    - name: fetch
      image: busybox:1.37-musl
      command: [busybox, sleep, "3600"]
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: backups, mountPath: /backups, readOnly: true}
  volumes:
    - name: backups
      persistentVolumeClaim: {claimName: conclave-backups}
