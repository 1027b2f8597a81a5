# The members that were taken for lost return after --force-new-cluster, and have a quorum of the former cluster.
source "$(dirname "$0")/common.sh"
bootstrap 1 2 3
for member in 1 2 3; do
  retry has $member key value
done
for member in 1 2 3; do
  stop $member
done
start 1 --force-new-cluster
retry voters 1 1
start 2
start 3
for member in 2 3; do
  retry compgen -G "m$member/superseded-*"
done

stop 1
for member in 2 3; do
  stop $member KILL
  start $member
done
retry has 2 key value --consistency s
fails_with 'no leader\|timed out\|deadline exceeded' ctl 2 put key lost

# Their owner prefers them to the survivor.
for member in 2 3; do
  stop $member
  rm m$member/superseded-*
  start $member
done
retry ctl 2 put key preferred
