# Follows a recipe of the manual on a control plane that the real kubeadm has made, and upgrades it.
# Usage, as root in an empty directory: bash kubeadm.sh in_place|external
# On PATH: kubeadm, kube-apiserver, kubectl, etcd, etcdctl, althing-etcd, althing.
set -eEuo pipefail

# Without a network, kubeadm can look up no version and pull no image. It sees none of the host's settings or sockets.
if [ $$ != 1 ]; then
  exec env -i "PATH=$PATH" "HOME=$PWD" unshare --net --mount --uts --pid --kill-child --mount-proc bash "$0" "$@"
fi
trap 'tail -n 4 ./*.log | cut -c-250 >&2; echo "failed in line $LINENO, from ${BASH_LINENO[*]}: $BASH_COMMAND" >&2' ERR
for directory in /etc /var/lib /run; do
  mkdir -p ".$directory"
  mount --no-mtab --bind ".$directory" "$directory"
done
hostname node
ip link set lo up
ip address add 192.0.2.1/32 dev lo
ip route add default via 192.0.2.1 dev lo

export KUBECONFIG=/etc/kubernetes/super-admin.conf ALTHING_VOLUME_RESERVE_BYTES=1048576
manifests=/etc/kubernetes/manifests pki=/etc/kubernetes/pki repository=registry.example.com/team
new=$(kubeadm version -o short)

retry() {
  local end=$((SECONDS + 180))
  until "$@" >>retries.log 2>&1; do
    ((SECONDS < end))
    sleep 1
  done
}

# The kubelet's part for one static pod: it runs the manifest's command, and publishes the mirror pod that kubeadm waits for.
static_pod() {
  local name=$1 running='' published='' pid='' manifest command
  while sleep 1; do
    manifest=$(cat "$manifests/$name.yaml" 2>/dev/null) || true
    if [ "$manifest" != "$running" ]; then
      if [ "$pid" ]; then
        # kube-apiserver has no state, and would drain for a minute.
        if [ "$name" = etcd ]; then kill "$pid"; else kill -KILL "$pid"; fi || true
        wait "$pid" || true
      fi
      running=$manifest pid=''
      mapfile -t command < <(echo "$name" && sed -n 's/^    - \(--.*\)/\1/p' <<<"$manifest")
      [[ $manifest != *"image: $repository/etcd:"* ]] || command[0]=althing-etcd
      if [[ $manifest && $name =~ etcd|kube-apiserver ]]; then
        "${command[@]}" >>"$name.log" 2>&1 &
        pid=$!
      fi
    fi
    if [[ $running && $running != "$published" ]] && listens 6443 && publish "$name" "$running"; then published=$running; fi
  done
}

publish() {
  local hash
  hash=$(md5sum <<<"$2" | cut -c-32)
  kubectl -n kube-system delete pod "$1-node" --force --ignore-not-found
  sed -e "s/^  name: .*/&-node/" -e 's/^spec:/&\n  nodeName: node/' <<<"$2" |
    kubectl annotate --local -f - -o yaml kubernetes.io/config.{hash,mirror}="$hash" |
    kubectl create --validate=false -f - &&
    kubectl -n kube-system patch pod "$1-node" --subresource status -p '{"status": {"phase": "Running"}}'
}

listens() { (: <"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }
is_closed() { ! listens "$1"; }
is_published() { kubectl -n kube-system get pod "$1-node" -o yaml | grep -F "$2"; }
write() { retry kubectl get --raw /readyz && retry kubectl create configmap "$1"; }
has() { retry kubectl get configmap "$@"; }

# configure ETCD_SECTION
configure() {
  cat >kubeadm.yaml <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 192.0.2.1}
nodeRegistration: {criSocket: "unix:///run/none.sock"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: ${new%.*}.0
encryptionAlgorithm: ECDSA-P256
etcd: $1
END
}
phase() { kubeadm init phase "$@" --config kubeadm.yaml >>kubeadm.log 2>&1; }
upload() { configure "$1" && phase upload-config all; }
image() { echo "{local: {imageRepository: $repository, imageTag: $1}}"; }

upgrade() {
  kubeadm upgrade apply "$new" --yes --skip-phases preflight,kubelet-config,bootstrap-token,addon,post-upgrade >>kubeadm.log 2>&1
  grep -q "image: .*:$new" $manifests/kube-apiserver.yaml
}

in_place() {
  upload "$(image 0.1.0)"
  sed -i "s|image: .*|image: $repository/etcd:0.1.0|" $manifests/etcd.yaml
  retry is_published etcd "$repository/etcd:0.1.0"
  write after
  upgrade
  grep -q "image: $repository/etcd:0.1.0" $manifests/etcd.yaml
  has before after

  # kubeadm also rolls out a new release of Althing.
  upload "$(image 0.1.1)"
  upgrade
  is_published etcd "$repository/etcd:0.1.1"
  has before after

  # If the ConfigMap names etcd again, etcd refuses the directory, and kubeadm rolls back.
  upload '{local: {}}'
  printf 'apiVersion: kubeadm.k8s.io/v1beta4\nkind: UpgradeConfiguration\ntimeouts: {upgradeManifests: 20s, controlPlaneComponentHealthCheck: 20s}\n' >impatient.yaml
  if kubeadm upgrade node phase control-plane --config impatient.yaml >>kubeadm.log 2>&1; then false; fi
  grep -q 'failed to open database.*member' etcd.log
  grep -q "image: $repository/etcd:0.1.1" $manifests/etcd.yaml
  write last
  has before after last
}

external() {
  local url=https://127.0.0.1:3379 ca=$pki/etcd/ca.crt client=$pki/apiserver-etcd-client
  ALTHING_ADMIN_ADDR=127.0.0.1:3381 althing-etcd --data-dir external --listen-client-urls $url --advertise-client-urls $url \
    --listen-peer-urls http://127.0.0.1:3380 --initial-advertise-peer-urls http://127.0.0.1:3380 \
    --cert-file $pki/etcd/server.crt --key-file $pki/etcd/server.key --trusted-ca-file $ca >external.log 2>&1 &
  retry grep 'ready to serve client requests' external.log
  mv $manifests/kube-apiserver.yaml .
  retry is_closed 6443
  althing import https://127.0.0.1:2379 --clients-stopped --from-cacert $ca --from-cert $client.crt --from-key $client.key \
    --endpoint $url --cacert $ca --cert $client.crt --key $client.key --admin http://127.0.0.1:3381 >import.log 2>&1
  sed -i "s|--etcd-servers=.*|--etcd-servers=$url|" kube-apiserver.yaml
  mv kube-apiserver.yaml $manifests
  rm $manifests/etcd.yaml
  retry is_published kube-apiserver $url
  write after

  kubeadm upgrade diff "$new" | grep '^+.*--etcd-servers=https://127.0.0.1:2379'
  upload "{external: {endpoints: [\"$url\"], caFile: $ca, certFile: $client.crt, keyFile: $client.key}}"
  upgrade
  grep -q -e "--etcd-servers=$url" $manifests/kube-apiserver.yaml
  [ ! -e $manifests/etcd.yaml ]
  has before after
}

configure '{local: {}}'
phase certs all
phase kubeconfig all
phase etcd local
phase control-plane all
components=(etcd kube-apiserver kube-controller-manager kube-scheduler)
for name in "${components[@]}"; do static_pod "$name" >>kubelet.log 2>&1 & done
write before
kubectl create --validate=false -f - <<END
{"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node", "labels": {"kubernetes.io/hostname": "node"}}}
END
mkdir -p /var/lib/kubelet
printf 'apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\ncontainerRuntimeEndpoint: unix:///run/none.sock\n' >/var/lib/kubelet/instance-config.yaml
upload '{local: {}}'
for name in "${components[@]}"; do retry is_published "$name" 'phase: Running'; done
"$1"
