# A set-up script adds a user as soon as the port is open, and then a learner.
source "$(dirname "$0")/common.sh"
is_open() { (: <>"/dev/tcp/${host[1]}/2379"); }
start_listed 1 "$(cluster 1)"
until is_open 2>/dev/null; do sleep 0.01; done
ctl 1 user add app:password

retry ctl 1 member add m2 --learner --peer-urls "$(peer 2)"
join 2 1
fails_with 'not supported for learner' ctl 2 put key value
fails_with 'not supported for learner' ctl 2 del key
retry ctl 1 member promote "$(id_of 1 2)"
retry ctl 2 put key value
