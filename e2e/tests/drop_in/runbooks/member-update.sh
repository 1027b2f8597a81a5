# Peers move to other ports by `member update`, and their bootstrap flags stay.
source "$(dirname "$0")/common.sh"
moved() { echo "http://${host[$1]}:2390"; }
restart_moved() {
  start_listed "$1" "$(cluster 1 2 3)" --listen-peer-urls "$(moved "$1")" "${@:2}"
  retry is_ready "$1"
  retry ctl "$1" put key "at $1"
  ctl 1 member list >members
  grep -F ", m$1, $(moved "$1"), " members
}
bootstrap 1 2 3

ctl 1 member update "$(id_of 1 3)" --peer-urls "$(moved 3)"
stop 3
restart_moved 3
stop 3 KILL
restart_moved 3

# This one is down meanwhile, and comes back with another client URL.
id=$(id_of 1 2)
stop 2
retry ctl 1 member update "$id" --peer-urls "$(moved 2)"
restart_moved 2 --advertise-client-urls "$(client 2),http://m2.test:2379"
stop 2
restart_moved 2

# The two that have moved reach each other.
stop 1 KILL
retry ctl 2 put key last
retry has 3 key last
