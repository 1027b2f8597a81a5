# Two of three listed members begin, and the third comes later with the same flags.
source "$(dirname "$0")/common.sh"
all=$(cluster 1 2 3)
for n in 1 2; do start_listed $n "$all"; done
retry ctl 1 put key value
id=$(id_of 1 3)
stop 2 KILL
start_listed 2 "$all"
start_listed 3 "$all"
for n in 1 2 3; do retry is_ready $n; done
retry has 3 key value
retry voters 3 3
[ "$(id_of 3 3)" = "$id" ]

# Its place is taken then.
stop 3 KILL
rm -rf m3
retry ctl 1 put key later
start_listed 3 "$all"
retry grep -q 'has already been bootstrapped' m3.log
