# Verifies a backup from standard input or a bucket, and writes nothing. docs/kubernetes.md has the commands.
apiVersion: v1
kind: Pod
metadata:
  name: conclave-verify
spec:
  restartPolicy: Never
  enableServiceLinks: false
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: verify
      image: conclave:0.10.0
      args: [restore, --in, "-", --dry-run]
      envFrom:
        - secretRef: {name: conclave-bucket, optional: true}
      stdin: true
      stdinOnce: true
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
