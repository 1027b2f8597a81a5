# A certificate of --peer-auto-tls proves nothing, so it gets no token of root.
source "$(dirname "$0")/common.sh"
peer() { echo "https://${host[$1]}:2380"; }
ALTHING_ADMIN_ADDR="${host[1]}:2381" start_listed 1 "$(cluster 1)" --peer-auto-tls
retry is_ready 1
ctl 1 user add root:password
ctl 1 auth enable
files=m1/fixtures/althing-peer
fails_with 'logs nobody in' curl --silent --fail-with-body --max-time 30 --noproxy '*' --request POST \
  --cacert $files/ca.pem --cert $files/cert.pem --key $files/key.pem "https://${host[1]}:2381/v1/keyspaces/default/token"
