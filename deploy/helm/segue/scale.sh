#!/bin/sh
# Usage: scale.sh before|after
# Makes the cluster's nodes match those of a release. Before the release, it drains and removes the nodes that leave.
# After the release, it adds the new ones. templates/scale.yaml runs it, and sets the variables.
set -eu
stage=$1
# A container's first process gets a signal only if it has a handler, which runs only during `wait`.
trap 'exit 1' INT TERM

# Reading the routers' metrics needs no login, so a release that leaves the nodes as they are needs no password.
read_members() {
  metrics=$(curl --silent --fail --max-time 10 --noproxy '*' "$METRICS_URL") &&
    echo "$metrics" | grep -q '^segue_router_catalog_complete.* 1$' &&
    members=$(echo "$metrics" | sed -n 's/^segue_router_node_up{.*node="\([^"]*\)".*/\1/p' | sort)
}

# Succeeds if DNS works, and knows no pod with one of the next numbers.
removes_no_pod() {
  getent hosts kubernetes.default.svc >/dev/null || return 1
  for number in $(seq "$REPLICAS" $((REPLICAS + 4))); do
    if getent hosts "$NODE_SERVICE-$number.$NODE_SERVICE" >/dev/null; then return 1; fi
  done
}

attempts=0
until read_members; do
  attempts=$((attempts + 1))
  if [ "$stage" = before ] && removes_no_pod; then
    echo "no router answers, but this release removes no pod"
    exit 0
  fi
  if [ $attempts -ge 150 ]; then
    echo "cannot compare the nodes with the cluster's, because no router answers at $METRICS_URL"
    exit 1
  fi
  sleep 2 &
  wait $!
done

wanted=$(seq -f "$NODE_SERVICE-%g" 0 $((REPLICAS - 1)) | sort)
if [ "$stage" = before ]; then
  echo "$members" | grep -qvxF "$wanted" || { echo "no node leaves"; exit 0; }
elif [ "$members" = "$wanted" ] && ! echo "$metrics" | grep -q '^segue_router_node_draining.*"automation".* 1$'; then
  echo "the cluster has the nodes of this release"
  exit 0
fi

echo "$CLUSTER_FILE" >/run/segue/cluster.yaml
# A move fails if one of its nodes restarts, as they do when the release also changes a setting.
for attempt in 1 2 3 4 5 6 7 8 9 10; do
  segue --user admin --password-file /etc/segue/secrets/admin-password \
    cluster apply /run/segue/cluster.yaml --automatic --wait &
  wait $! && exit 0
  echo "attempt $attempt has failed"
  sleep $((attempt * 2)) &
  wait $!
done
exit 1
