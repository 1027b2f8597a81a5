# Members on one machine reach each other by Unix sockets, and get a third one.
source "$(dirname "$0")/common.sh"
peer() { echo "unix://${host[$1]}:2380"; }
bootstrap 1 2
retry ctl 1 member add m3 --peer-urls "$(peer 3)"
join 3 1 2
stop 1 KILL
start 1
retry ctl 1 put key restarted
retry has 3 key restarted
for n in 1 2 3; do ctl 3 member list | grep -F ", $(peer $n),"; done
