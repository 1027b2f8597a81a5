# Two of three members lose their volumes while the third is down. To them, this is a first start.
source "$(dirname "$0")/common.sh"
all=$(cluster 1 2 3)
cluster_id() { ctl "$1" endpoint status -w fields | grep '"ClusterID"'; }
bootstrap 1 2 3
retry has 3 key value
first=$(cluster_id 3)
for n in 1 2 3; do stop $n KILL; done
rm -rf m1 m2
for n in 1 2; do start_listed $n "$all"; done
retry ctl 1 put key other
grep -q 'a new cluster begins without m3' m1.log
[ "$(cluster_id 1)" != "$first" ]

# The survivor never mixes with them, takes no write, and keeps its data.
start_listed 3 "$all"
retry is_leaderless 3
fails_with 'deadline\|leader' ctl 3 put key lost --command-timeout 3s
has 1 key other
for n in 1 2 3; do stop $n KILL; done
start 3 --force-new-cluster
retry has 3 key value
