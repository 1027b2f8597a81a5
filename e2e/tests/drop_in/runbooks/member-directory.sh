# Scripts delete or copy `member` alone, which is all the data of an etcd.
source "$(dirname "$0")/common.sh"
is_refused() { start 1 && ! wait "${pid[1]}" && grep -q "$1" m1.log; }
bootstrap 1
stop 1

mv m1 whole
mkdir m1
cp -a whole/member m1
is_refused 'the data that was beside it is missing'

rm -r m1 whole/member
mv whole m1
is_refused 'member was deleted'
rm m1/member.stub
start 1
retry has 1 key value
test -f m1/member/snap/db
