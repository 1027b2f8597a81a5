# A snapshot is restored on two of three members. The third still has etcd's newer data, and the same id.
source "$(dirname "$0")/common.sh"
server=$(dirname "$etcdctl")/etcd bootstrap 1 2 3
id=$(id_of 1 3)
ctl 1 snapshot save backup.db
ctl 3 put key newer
for n in 1 2 3; do stop $n; done
cp -a m3/member untouched

for n in 1 2; do
  rm -r "m$n"
  restore $n 1 2 3
  start $n
done
retry has 1 key value
[ "$(id_of 1 3)" = "$id" ]

start 3
retry grep -q 'has begun without this member' m3.log
if wait "${pid[3]}"; then false; fi
diff -r untouched m3/member

mv m3 newer
restore 3 1 2 3
start 3
retry has 3 key value

for n in 1 2 3; do stop $n; done
rm -r m3
mv newer m3
start 3 --force-new-cluster
retry has 3 key newer
