# For clusters without a bucket: saves a backup of the cluster of conclave.yaml every hour, and keeps the newest 24.
# The volume must have room for 25. `kubectl delete -f` on this file deletes the backups too.
# Apply the file, and run the job once:
#   kubectl apply -f backups.yaml &&
#     kubectl create job conclave-backup-now --from cronjob/conclave-backup &&
#     kubectl wait --for condition=Complete --timeout 5m job/conclave-backup-now &&
#     kubectl delete job conclave-backup-now
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: conclave-backups
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 4Gi}}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: conclave-backup
spec:
  schedule: "0 * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      activeDeadlineSeconds: 1800
      template:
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
          # Conclave's image has no shell. Any image with a statically linked /bin/busybox can supply one.
          initContainers:
            - name: tools
              image: busybox:1.37-musl
              command: [busybox, sh, -c, "busybox cp /bin/busybox /tools && /tools/busybox --install -s /tools"]
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: tools, mountPath: /tools}
          containers:
            - name: backup
              image: conclave:0.10.0
              env:
                - {name: KEEP, value: "24"}
                - {name: PATH, value: "/usr/bin:/tools"}
                - {name: CONCLAVE_SECRET, value: /etc/conclave/secret}
              workingDir: /backups
              command: [/tools/sh, -euc]
              args:
                - |
                  umask 077
                  find . -maxdepth 1 -name '.unfinished-*' -mmin +30 -exec rm {} +
                  name=conclave-$(date -u +%Y%m%dT%H%M%SZ).backup
                  file=$(mktemp .unfinished-XXXXXX)
                  trap 'rm -f "$file"' EXIT
                  conclave backup --from conclave:11000 --out - > "$file"
                  sync "$file"
                  mv "$file" "$name"
                  sync .
                  ls -r conclave-*Z.backup | tail -n "+$((KEEP + 1))" | xargs -r rm
              resources:
                requests: {cpu: 100m, memory: 64Mi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: tools, mountPath: /tools, readOnly: true}
                - {name: backups, mountPath: /backups}
                - {name: secret, mountPath: /etc/conclave, readOnly: true}
          volumes:
            - {name: tools, emptyDir: {}}
            - name: backups
              persistentVolumeClaim: {claimName: conclave-backups}
            - name: secret
              secret: {secretName: conclave, defaultMode: 0440}
