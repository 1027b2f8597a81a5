# Restarts each member without any --initial-* flag: after a crash, under another name, and with a second peer port.
source "$(dirname "$0")/common.sh"
bootstrap 1 2 3
peers() { ctl 1 member list | cut -d, -f1,4; }
before=$(peers)
stop 1 KILL
start 1 --listen-peer-urls "http://${host[1]}:2390,$(peer 1)"
retry ctl 1 put key 1
stop 2
start 2 --name 'nœud 2'
retry ctl 2 put key 2
stop 3
start 3 --listen-peer-urls "http://${host[3]}:2390,$(peer 3)"
retry ctl 3 put key 3
for n in 1 2 3; do retry is_ready $n; done
retry has 1 key 3
[ "$(peers)" = "$before" ]
ctl 1 member list | grep 'nœud 2'
