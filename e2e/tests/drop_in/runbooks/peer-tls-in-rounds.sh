# Peers move to TLS in three rounds of restarts. Of two members, one that is cut off would stop all writes.
source "$(dirname "$0")/common.sh"
bootstrap 1 2
# round LISTENED ADVERTISED
round() {
  for n in 1 2; do
    stop $n
    start $n --peer-auto-tls --listen-peer-urls "${1//@/${host[n]}:2380}" --initial-advertise-peer-urls "${2//@/${host[n]}:2380}"
    retry ctl $n put key "$*"
  done
}
round http://@,https://@ http://@
round http://@,https://@ https://@
round https://@ https://@
