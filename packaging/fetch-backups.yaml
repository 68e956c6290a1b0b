# Mounts the volume of backups.yaml for an hour. Any image with a statically linked /bin/busybox will do.
# Copy the files into the folder `backups`:
#   umask 077; set -o pipefail
#   mkdir -p backups &&
#     kubectl delete pod conclave-fetch --ignore-not-found &&
#     kubectl apply -f fetch-backups.yaml &&
#     kubectl wait --for condition=Ready --timeout 5m pod/conclave-fetch &&
#     kubectl exec conclave-fetch -- busybox sh -c 'cd /backups && busybox tar cf - *.backup' | tar xf - -C backups &&
#     kubectl delete pod conclave-fetch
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
