#!/usr/bin/env bash
# Does a job with the commands of the binary CONCLAVE, for the table in `tests/faults/clients`: commands.sh JOB NAME ID
# `tests/faults/clients/adapter.rs` describes the output. The command replaces this shell, and runs it again as its child.
set -u
job=$1 name=$2 id=$3

show() {
  local bytes file line
  cd "files$id/current" || exit
  set -- *
  line="$id state $CONCLAVE_REVISION $#"
  for file in [!f]*; do
    bytes=$(od -An -v -tx1 -w100 "$file")
    line+=" $file=${bytes// /}"
  done
  echo "$line"
}

stop() {
  trap '' TERM USR2
  if [ "$job" = work ]; then sleep 0.5; echo "$id stopped"; fi
  exit "$1"
}

work() {
  echo "$id leading $CONCLAVE_LOCK_TOKEN"
  while true; do
    "$CONCLAVE" put "$name" "$CONCLAVE_LOCK_TOKEN" --timeout 2s >/dev/null
    case $? in
      0) echo "$id wrote" ;;
      1) echo "$id refused" ;;
    esac
    sleep 1
  done
}

serve() {
  echo "$id serving"
  while true; do sleep 1; done
}

case $job in
  follow) exec "$CONCLAVE" mirror "$name" "files$id" -- bash "$0" show "$name" "$id" ;;
  lead) exec "$CONCLAVE" lock "$name" --ttl 10s ${LOCK_LIMIT:+--limit "$LOCK_LIMIT"} -- bash "$0" work "$name" "$id" ;;
  lead-with-wait) exec "$CONCLAVE" lock "$name" --ttl 10s --wait 1h -- bash "$0" work "$name" "$id" ;;
  register) exec "$CONCLAVE" hold "$name" "$id" --ttl 10s --keep-running -- bash "$0" serve "$name" "$id" ;;
  show) show ;;
  work | serve)
    trap 'stop 0' TERM
    trap 'stop 3' USR2
    # Standard error is left to the messages of the job's own command.
    exec 2>/dev/null
    if [ "$job" = work ]; then work; else serve; fi
    ;;
esac
