# Moves peers to TLS, one by one. Clients may use TLS or plain text at one port, until all have moved.
source "$(dirname "$0")/common.sh"
bootstrap 1 2 3
for n in 1 2 3; do ids[n]=$(id_of 1 $n); done
move() {
  retry ctl "$2" member update "${ids[$1]}" --peer-urls "https://${host[$1]}:2380"
  stop "$1"
  start "$1" --peer-auto-tls --listen-peer-urls "https://${host[$1]}:2380" \
    --auto-tls --listen-client-urls "$(client "$1"),https://${host[$1]}:2379"
}
# etcd must be able to call a peer with TLS before the first one moves.
for n in 1 2 3; do
  stop $n
  start $n --peer-auto-tls
  retry is_ready $n
done
move 1 3
move 2 3
move 3 1
for n in 1 2 3; do
  retry "$etcdctl" --endpoints "https://${host[n]}:2379" --insecure-skip-tls-verify put key $n
  retry has $n key $n
done
[ "$(ctl 1 member list | grep -c 'https://.*:2380')" = 3 ]
