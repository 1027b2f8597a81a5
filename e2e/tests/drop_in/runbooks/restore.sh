# Saves a snapshot, loses everything, and restores it.
source "$(dirname "$0")/common.sh"
root=(--user root:password)
bootstrap 1
lease=$(ctl 1 lease grant 900 | cut -d' ' -f2)
ctl 1 put leased value --lease "$lease"
ctl 1 user add root:password
ctl 1 auth enable
ctl 1 snapshot save backup.db "${root[@]}"
ctl 1 put key later "${root[@]}"
stop 1 KILL
rm -rf m1

for n in 1 2 3; do
  restore $n 1 2 3
  start $n
done
for n in 1 2 3; do
  retry is_ready $n
  fails_with 'user name is empty' ctl $n get key
  has $n leased value "${root[@]}"
done
ctl 2 lease revoke "$lease" "${root[@]}"
has 3 leased '' "${root[@]}"
for n in 1 2 3; do stop $n KILL; done
rm -rf m1

# As for Kubernetes: no flags for the member, and revisions ahead of all that clients have seen.
"$etcdutl" snapshot restore backup.db --data-dir m1 --bump-revision 1000000 --mark-compacted 2>>restore.log
start 1
retry is_ready 1
has 1 key value "${root[@]}"
fails_with compacted ctl 1 get key --rev 1000000 "${root[@]}"
ctl 1 put key restored "${root[@]}"
stop 1 KILL
start 1
retry has 1 key restored "${root[@]}"
stop 1 KILL
rm -rf m1

# The peer URL that is restored counts, not the first one that the member listens on.
restore 1 1
start 1 --listen-peer-urls "http://${host[1]}:2390,$(peer 1)"
retry is_ready 1
has_client_url() { ctl 1 member list "${root[@]}" >members && grep -F "$(client 1)" members; }
retry has_client_url
grep -F ", m1, $(peer 1), " members
