# Makes room in a full database.
source "$(dirname "$0")/common.sh"
start_listed 1 "$(cluster 1)" --quota-backend-bytes 2000000
retry is_ready 1
ctl 1 endpoint status -w json | grep '"dbSizeInUse":.*"dbSizeQuota":2000000[,}]'
ctl 1 endpoint hashkv -w json | grep '"hash":1084519789,'
fill() { head -c 300000 /dev/zero | ctl 1 put key; }
retry fails_with 'database space exceeded' fill
has_alarm() { ctl 1 alarm list | grep NOSPACE; }
retry has_alarm

ctl 1 compact --physical "$(ctl 1 del key -w fields | sed -n 's/^"Revision" : //p')"
ctl 1 defrag
began=$SECONDS
ctl 1 alarm disarm
# On a busy machine, disarming may stop waiting for the space after 3 s.
if ((SECONDS - began < 3)); then ctl 1 put key value; else retry ctl 1 put key value; fi
