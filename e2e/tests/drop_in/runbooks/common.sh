# Usage, in an empty directory: bash RUNBOOK.sh SERVER ETCDCTL ETCDUTL HOST1 HOST2 HOST3
set -eEuo pipefail
server=$1 etcdctl=$2 etcdutl=$3 host=("" "$4" "$5" "$6") pid=()
trap 'tail -n 8 m?.log >&2; echo "failed in line $LINENO, from ${BASH_LINENO[*]}: $BASH_COMMAND" >&2' ERR
trap 'for n in "${!pid[@]}"; do stop "$n" KILL; done' EXIT

client() { echo "http://${host[$1]}:2379"; }
peer() { echo "http://${host[$1]}:2380"; }
cluster() { for n; do echo "m$n=$(peer "$n")"; done | paste -sd,; }
ctl() { "$etcdctl" --endpoints "$(client "$1")" --dial-timeout 30s --command-timeout 30s "${@:2}"; }
id_of() { ctl "$1" member list | grep -F "//${host[$2]}:" | cut -d, -f1; }
has() { found=$(ctl "$1" get "$2" --print-value-only "${@:4}") && [ "$found" = "$3" ]; }
voters() { [ "$(ctl "$1" member list | grep -c ', started, .*false$')" = "$2" ]; }
is_ready() { grep -q 'ready to serve client requests' "m$1.log"; }
is_leaderless() { ctl "$1" endpoint status -w fields | grep '"Leader" : 0$'; }

# fails_with WORDS COMMAND...
fails_with() { ! "${@:2}" >response 2>&1 && grep -q "$1" response; }

retry() {
  local end=$((SECONDS + 90))
  until "$@" 2>>retries.log; do
    ((SECONDS < end))
    sleep 0.3
  done
}

# start N FLAG...
start() {
  : >"m$1.log"
  setpriv --pdeathsig KILL "$server" --name "m$1" --data-dir "m$1" --bcrypt-cost 4 --listen-peer-urls "$(peer "$1")" \
    --listen-client-urls "$(client "$1")" --advertise-client-urls "$(client "$1")" "${@:2}" >>"m$1.log" 2>&1 &
  pid[$1]=$!
}

# stop N [SIGNAL]
stop() {
  kill "-${2:-TERM}" "${pid[$1]}" 2>/dev/null || true
  wait "${pid[$1]}" 2>/dev/null || true
  unset "pid[$1]"
}

# start_listed N MEMBERS FLAG...
start_listed() { start "$1" --initial-advertise-peer-urls "$(peer "$1")" --initial-cluster "$2" "${@:3}"; }

bootstrap() {
  for n; do start_listed "$n" "$(cluster "$@")"; done
  for n; do retry is_ready "$n"; done
  retry ctl 1 put key value
}

# restore N MEMBER...: makes the directory of member N from backup.db.
restore() {
  "$etcdutl" snapshot restore backup.db --name "m$1" --data-dir "m$1" \
    --initial-cluster "$(cluster "${@:2}")" --initial-advertise-peer-urls "$(peer "$1")" 2>>restore.log
}

# join N MEMBER...: starts an added member with an empty directory.
join() {
  rm -rf "m$1"
  start_listed "$1" "$(cluster "$@")" --initial-cluster-state existing
  retry is_ready "$1"
}
