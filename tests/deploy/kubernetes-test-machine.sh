#!/usr/bin/env bash
# Runs a one-machine Kubernetes cluster. This is the main process of the container that
# kubernetes-test.sh starts. That container has no outside network, so authentication is minimal.
set -euo pipefail
readonly address=192.0.2.1
mkdir -p /etc/kubernetes /etc/cni/net.d /root/.kube /var/log/kubernetes
cd /etc/kubernetes

start() { "$@" >"/var/log/kubernetes/$1.log" 2>&1 & }

ip link add eth0 type veth peer eth1
ip address add "$address/24" dev eth0
ip link set eth0 up
ip link set eth1 up
ip route add default dev eth0
mount --make-rshared /

# The kubelet overwrites these settings, which belong to the host. Give it copies.
for setting in vm/{overcommit_memory,panic_on_oom} kernel/{panic,panic_on_oops} kernel/keys/root_max{keys,bytes}; do
  cat "/proc/sys/$setting" >"${setting##*/}"
  mount --bind "${setting##*/}" "/proc/sys/$setting"
done
# With cgroup v2, a group that has processes cannot delegate controllers to its children.
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
  mkdir /sys/fs/cgroup/init
  echo $$ >/sys/fs/cgroup/init/cgroup.procs
fi

cat >/root/.kube/config <<END
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://$address:6443", insecure-skip-tls-verify: true}}]
users: [{name: test, user: {token: test}}]
contexts: [{name: test, context: {cluster: test, user: test}}]
current-context: test
END
echo 'test,test,test,system:masters' >tokens.csv
openssl genrsa -out accounts.key 2048

cat >containerd.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/segue-test-pause:latest"
restrict_oom_score_adj = true
disable_apparmor = true
cni.bin_dir = "/usr/lib/cni"
END
cat >/etc/cni/net.d/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [
  {"type": "ptp", "ipam": {"type": "host-local", "subnet": "10.244.0.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}
END
cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [$address]
clusterDomain: cluster.local
resolvConf: ""
failSwapOn: false
failCgroupV1: false
oomScoreAdj: 0
maxOpenFiles: 0
evictionHard: {memory.available: 1Mi}
imageGCHighThresholdPercent: 100
END
cat >Corefile <<END
cluster.local {
  kubernetes {
    kubeconfig /root/.kube/config test
  }
}
END

readonly login=--kubeconfig=/root/.kube/config
start containerd --config containerd.toml
start etcd --data-dir /dev/shm/etcd
start kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address=$address \
  --service-cluster-ip-range=10.96.0.0/24 --token-auth-file=tokens.csv --service-account-issuer=test \
  --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key \
  --kubelet-preferred-address-types=InternalIP --authorization-mode=RBAC
until kubectl get --raw /readyz; do sleep 1; done
start kube-controller-manager $login --leader-elect=false --root-ca-file=/var/run/kubernetes/apiserver.crt
start kube-scheduler $login --leader-elect=false
start kubelet $login --config=kubelet.yaml --node-ip=$address
start kube-proxy $login --conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0 \
  --conntrack-tcp-timeout-close-wait=0 --oom-score-adj=0
start coredns
wait -n
