# Replaces a dead member by way of a learner. Then a living one leaves at its own endpoint, and is added again.
source "$(dirname "$0")/common.sh"
bootstrap 1 2 3
fails_with 'Peer URLs already exists' ctl 1 member update "$(id_of 1 2)" --peer-urls "$(peer 3)"
stop 3 KILL
retry ctl 1 put key value
fails_with 'unhealthy cluster' ctl 1 member add m4 --peer-urls "http://${host[3]}:2390"
fails_with 'unhealthy cluster' ctl 1 member remove "$(id_of 1 2)"
ctl 1 member remove "$(id_of 1 3)"

retry ctl 1 member add m3 --learner --peer-urls "$(peer 3)"
id=$(id_of 1 3)
join 3 1 2
ctl 3 endpoint status | grep ", $id,"
retry ctl 1 member promote "$id"
fails_with 'can only promote a learner' ctl 1 member promote "$id"
[ "$(id_of 1 3)" = "$id" ]
retry has 3 key value

# etcd refuses until all have been connected for 5 s.
leaves() { ! fails_with 'unhealthy cluster' ctl 2 member remove "$1"; }
retry leaves "$(id_of 1 2)"
# etcd, which logs its package rafthttp, may stop before it responds. Althing must respond.
grep -q rafthttp m2.log || grep 'removed from cluster' response
stop 2
retry voters 1 2
retry ctl 1 member add m2 --peer-urls "$(peer 2)" >response
grep 'added to cluster' response
id=$(id_of 1 2)
# Without --initial-advertise-peer-urls, its entry in the list counts.
rm -rf m2
start 2 --initial-cluster "$(cluster 1 2 3)" --initial-cluster-state existing
retry is_ready 2
[ "$(id_of 2 2)" = "$id" ]
retry has 2 key value
retry voters 1 3
stop 3 KILL
retry ctl 2 put key rejoined
ctl 2 member list | grep -F ", m2, $(peer 2),"
