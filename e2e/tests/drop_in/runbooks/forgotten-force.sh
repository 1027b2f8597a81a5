# --force-new-cluster stays in a manifest, where it would split an etcd cluster.
source "$(dirname "$0")/common.sh"
add_second() {
  retry ctl 1 member add m2 --peer-urls "$(peer 2)"
  join 2 1
}
restart() {
  stop 1 KILL
  start 1 "$@"
}
bootstrap 1 2
stop 2 KILL
restart --force-new-cluster
add_second

# All members restart, and this one comes first.
stop 2 KILL
restart --force-new-cluster
retry grep -q 'force-new-cluster is ignored' m1.log
start 2
retry ctl 1 put key together
retry has 2 key together
retry voters 1 2

# Two more disasters, one for each remedy that the log names.
stop 2 KILL
rm m1/force-new-cluster.used
restart --force-new-cluster
retry has 1 key together
add_second
stop 2 KILL
restart
retry grep -q 'the volume is open' m1.log
restart --force-new-cluster
retry has 1 key together
retry voters 1 1
