#!/usr/bin/env bash
# Starts deploy/compose.ha.yaml and checks that only the nodes reach etcd. While a client publishes, kills a
# node, an etcd member and a router, wipes the first two, and restarts the other nodes. Checks that nothing confirmed
# was lost. Called by `./dev test compose-ha`.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=tests/deploy/compose-test-lib.sh
. tests/deploy/compose-test-lib.sh

services=(e1 e2 e3 r1 r2 n1 n2 n3)
readonly queues=(q{1..8})

# in_sync COUNT: succeeds if each of the 32 shards has that many in-sync replicas.
in_sync() { [ "$(client segue shard list --json | grep -o '"in_sync":true' | wc -l)" -eq $(($1 * 32)) ]; }
start() {
  for service in "$@"; do quietly podman start "$(container "$service")"; done
  update_hosts_files
  for service in "$@"; do eventually is_healthy "$service"; done
}

prepare_podman
build_image

say "starting three etcd members, three nodes and two routers"
start_topology deploy/compose.ha.yaml
eventually in_sync 3
for service in "${services[@]}"; do eventually is_healthy "$service"; done
client segue status

say "checking AMQP"
for router in r1 r2; do check_amqp $router; done

say "checking that only the nodes reach etcd"
# With TLS 1.3, curl may see only a closed connection instead of the reason.
version=(curl --silent --show-error --insecure --tls-max 1.2 --connect-timeout 5
  "https://$(address_in etcd e1):2379/version")
certificate=(--cert /etc/segue/etcd/tls.crt --key /etc/segue/etcd/tls.key)
expect_output etcdserver podman exec "$(container n1)" "${version[@]}" "${certificate[@]}"
expect_refusal certificate podman exec "$(container n1)" "${version[@]}"
expect_refusal 'curl: (\(7\|28\))' podman exec "$(container r1)" "${version[@]}"
expect_refusal 'curl: (\(7\|28\))' client "${version[@]}"
expect_refusal 'No such file' podman exec "$(container r1)" ls /etc/segue/etcd/tls.key

say "checking that another start keeps etcd's certificate"
read_certificate() { podman exec "$(container e1)" cat /etc/segue/etcd/ca.crt; }
first_certificate=$(read_certificate)
quietly podman start --attach "$(container init)"
[ "$(read_certificate)" = "$first_certificate" ] || fail "the certificate changed"
expect_output https://e3:2379 podman exec "$(container e1)" etcdctl member list

for queue in "${queues[@]}"; do
  quietly client segue queue declare "$queue"
  quietly client segue binding create amq.fanout "$queue"
done
# Ends when the file `stop` appears, or when the cleanup has deleted the directory.
numbers() { for ((i = 1; ; i++)); do [[ -d $work && ! -e $work/stop ]] || break; echo $i; sleep 0.02; done; }
numbers | tee "$work/sent" | client segue publish --exchange amq.fanout --lines --confirm --timeout 5m \
  >"$work/publish.log" 2>&1 &
publisher=$!

say "killing n1, e1 and r1 while a client publishes"
has_messages() { [ -n "$(client segue browse q1 --count 1 </dev/null)" ]; }
eventually has_messages
quietly podman kill --signal KILL "$(container n1)" "$(container e1)" "$(container r1)"
eventually in_sync 2
quietly client segue queue declare after-failover

say "starting them again, n1 and e1 with empty volumes"
for service in n1 e1; do
  quietly podman run --rm --network none -v "${project}_$service-data:/data" "$image" find /data -mindepth 1 -delete
done
start e1 r1 n1
eventually in_sync 3

say "restarting n2 and n3 in turn"
for node in n2 n3; do
  quietly podman stop "$(container $node)"
  start $node
done
touch "$work/stop"
wait $publisher || { cat "$work/publish.log" >&2; fail "publishing"; }

say "consuming everything"
count=$(wc -l <"$work/sent")
for queue in "${queues[@]}"; do
  client timeout 120 segue consume "$queue" --count "$count" --ack </dev/null | cmp - "$work/sent" ||
    fail "$queue: the consumed messages differ from the confirmed ones"
done
echo "each of ${#queues[@]} queues delivered the $count confirmed messages in order"
say "compose-ha: all checks passed"
