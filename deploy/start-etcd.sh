#!/bin/sh
# Usage: start-etcd.sh [ETCD_OPTION...]
# Runs an etcd member of compose.ha.yaml or the Helm chart, with the files of `segue keygen --etcd`.
# Requires ETCD_NAME and ETCD_INITIAL_CLUSTER.
set -eu
cd /etc/segue/etcd

# etcd would send its own traffic to a proxy in its environment, such as one that Podman or Docker passes on.
export NO_PROXY='*' no_proxy='*'
# For etcd, 0.0.0.0 includes IPv6 where it is available.
export ETCD_DATA_DIR=/var/lib/etcd/data ETCD_AUTO_COMPACTION_RETENTION=1h ETCD_LISTEN_METRICS_URLS=http://0.0.0.0:2381
# Members and clients must present a certificate that ca.crt has signed.
export ETCD_LISTEN_CLIENT_URLS=https://0.0.0.0:2379 ETCD_CLIENT_CERT_AUTH=true
export ETCD_TRUSTED_CA_FILE=ca.crt ETCD_CERT_FILE=tls.crt ETCD_KEY_FILE=tls.key
export ETCD_LISTEN_PEER_URLS=https://0.0.0.0:2380 ETCD_PEER_CLIENT_CERT_AUTH=true
export ETCD_PEER_TRUSTED_CA_FILE=ca.crt ETCD_PEER_CERT_FILE=tls.crt ETCD_PEER_KEY_FILE=tls.key
# Members are not also checked by address, because a replaced container gets a new one before DNS shows it.
# etcd 3.5 and earlier know only the first of these names, and 3.7 only the second. 3.6 accepts either, but not both.
export ETCD_EXPERIMENTAL_PEER_SKIP_CLIENT_SAN_VERIFICATION=true ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION=true
if etcd --version | grep -qF "etcd Version: 3.6."; then unset ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION; fi
# At the default level, etcd logs a warning about the client's certificate for every request of a node.
export ETCD_LOGGER=zap ETCD_LOG_LEVEL="${ETCD_LOG_LEVEL:-error}"
peer_url=$(echo "$ETCD_INITIAL_CLUSTER" | tr , '\n' | sed -n "s/^$ETCD_NAME=//p")
export ETCD_INITIAL_ADVERTISE_PEER_URLS="$peer_url" ETCD_ADVERTISE_CLIENT_URLS="${peer_url%:*}:2379"

# A member without data is either new, or has lost its volume and must rejoin under a new identity. Until it has been
# healthy, the file `unconfirmed` makes each start ask the others.
unconfirmed=/var/lib/etcd/unconfirmed settings=/var/lib/etcd/join.env
[ -d $ETCD_DATA_DIR/member/wal ] || { rm -rf $ETCD_DATA_DIR; touch $unconfirmed; }
if [ -e $unconfirmed ]; then
  # A container's first process gets a signal only if it has a handler, which runs only during `wait`.
  trap 'exit 1' INT TERM
  segue cluster join-etcd >$settings &
  wait $!
  [ ! -s $settings ] || rm -rf $ETCD_DATA_DIR
  set -a
  # shellcheck source=/dev/null
  . $settings
  {
    until curl --silent --fail --output /dev/null --max-time 5 $ETCD_LISTEN_METRICS_URLS/health; do
      kill -0 $$ 2>/dev/null || exit 0  # etcd has exited
      sleep 1
    done
    rm $unconfirmed
  } &
fi
exec etcd "$@"
