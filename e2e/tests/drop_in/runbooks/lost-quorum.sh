# Two of three members are lost for good.
source "$(dirname "$0")/common.sh"
bootstrap 1 2 3
lease=$(ctl 1 lease grant 900 | cut -d' ' -f2)
ctl 1 put leased value --lease "$lease"
has 1 leased value
stop 2 KILL
stop 3 KILL
retry is_leaderless 1

has 1 key value --consistency s
ctl 1 member list --consistency s
ctl 1 endpoint hashkv
ctl 1 lease list | grep "$lease"
# By the gateway, because etcdctl's watch requires a leader, and its timetolive retries for ever.
gateway() { curl --silent --no-buffer --fail-with-body --max-time 90 --noproxy '*' "$(client 1)/v3/$1" --data "$2"; }
fails_with 'no leader\|request timed out' gateway lease/timetolive "{\"ID\": \"$((16#$lease))\"}"
fails_with 'no leader' ctl 1 watch key --rev 1
# It ends with the server.
gateway watch "{\"create_request\": {\"key\": \"$(printf key | base64)\", \"start_revision\": 1}}" >events || true &
retry grep -q "$(printf value | base64)" events
ctl 1 defrag
ctl 1 snapshot save survivor.db

# Either the survivor goes on, and gets a new peer,
stop 1
start 1 --force-new-cluster
retry has 1 key value
retry voters 1 1
stop 1
start 1
retry ctl 1 put key forced
retry ctl 1 member add m2 --peer-urls "$(peer 2)"
join 2 1
retry has 2 key forced

# or its snapshot is restored.
rm -rf m3
"$etcdutl" snapshot restore survivor.db --data-dir m3 2>>restore.log
start 3
retry has 3 leased value
ctl 3 lease timetolive "$lease" | grep 'granted with TTL(900s)'
