# Two members, of which the survivor forces a new cluster at each loss of its peer.
source "$(dirname "$0")/common.sh"
has_ended() { ! kill -0 "${pid[1]}"; }
lose_peer() {
  stop 2 KILL
  stop 1 KILL
  start 1 --force-new-cluster
}
bootstrap 1 2
lose_peer
retry has 1 key value

for round in 1 2; do
  retry ctl 1 member add m2 --peer-urls "$(peer 2)"
  join 2 1
  retry ctl 2 put key "$round"
  retry has 1 key "$round"
  lose_peer
  retry has_ended
  grep -q 'no quorum for 20s.*delete m1/force-new-cluster.used' m1.log
  rm m1/force-new-cluster.used
  start 1 --force-new-cluster
  retry has 1 key "$round"
done
