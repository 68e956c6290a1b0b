# Restores a backup from standard input or a bucket into a new volume for the first pod of conclave.yaml.
# Run verify-backup.yaml before you delete the old volumes. docs/kubernetes.md has the commands.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-conclave-0
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 4Gi}}
---
apiVersion: v1
kind: Pod
metadata:
  name: conclave-restore
spec:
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
    - name: restore
      image: conclave:0.10.0
      # keep: recorded tokens are valid as saved, even those that were narrowed or replaced since.
      # suspend: a name works again only after `conclave token create NAME --replace`.
      args: [restore, --in, "-", --out, /data, --id, conclave-0, --tokens, keep]
      envFrom:
        - secretRef: {name: conclave-bucket, optional: true}
      stdin: true
      stdinOnce: true
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /data}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-conclave-0}
