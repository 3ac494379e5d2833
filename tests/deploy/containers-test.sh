#!/usr/bin/env bash
# Builds the image and tests it alone. Then starts deploy/compose.yaml, publishes and consumes from a client
# container, kills a node's container under load, restarts it, and checks that nothing confirmed was lost.
# Adds a node and drains another. Also checks the secrets, the networks, the memory limits, the health
# checks, the console and a backup. Called by `./dev containers`.
# If SEGUE_BIN names a directory of built programs, the image uses them instead of compiling its own.
set -euo pipefail
cd "$(dirname "$0")/../.."

case ${1:-} in
  '') ;;
  -h | --help)
    sed -n '2,6s/^# \{0,1\}//p' "$0"
    exit 0
    ;;
  *)
    printf "containers: unknown option '%s'; it takes none\n\nUsage: ./dev containers\n" "$1" >&2
    exit 64
    ;;
esac

# shellcheck source=tests/deploy/compose-test-lib.sh
. tests/deploy/compose-test-lib.sh

readonly count=20000
readonly config=/etc/segue/config/cluster.yaml
services=(r1 n1 n2 n3)

prepare_podman
if [ -n "${SEGUE_BIN:-}" ] && [ -z "${SEGUE_TEST_IMAGE:-}" ]; then
  assemble_image "$SEGUE_BIN" -t "$image"
else
  build_image
fi
printf 'image: %s\n' "$(podman image inspect "$image" --format '{{.Size}}' | awk '{printf "%.0f MiB", $1/1048576}')"
user=$(podman image inspect "$image" --format '{{.Config.User}}')
[ "$user" = 10001 ] || fail "the image runs as '$user', not as 10001"

SEGUE_TEST_IMAGE=$image tests/deploy/standalone-test.sh

say "starting one router and three nodes"
start_topology deploy/compose.yaml
client segue status

say "checking the memory limits and the console"
# Each of the four processes uses 80 % of its container's 1 GiB.
limits=$(client segue status --json | grep -o '"mem_limit":858993459' | wc -l) || true
[ "$limits" -eq 4 ] || fail "only $limits of 4 processes follow the container's memory limit"
console=$(podman port "$(container r1)" 15672)
[[ $console == 127.0.0.1:* ]] || fail "the console is published on $console"
host_curl() { podman run --rm --network host "$image" curl --silent --show-error --fail --max-time 60 "$@"; }
expect_output '<html' host_curl "http://$console/"
expect_refusal 401 host_curl "http://$console/api/overview"
expect_output segue host_curl --user "admin:$password" "http://$console/api/overview"

say "checking AMQP"
check_amqp r1

say "checking that outsiders are refused"
expect_refusal ACCESS_REFUSED client env -u SEGUE_USER -u SEGUE_PASSWORD segue status
expect_refusal handshake client env -u SEGUE_ROUTER_KEY_FILE segue status --timeout 2s
expect_refusal handshake podman exec "$(container r1)" env -u SEGUE_CONFIG segue status -r n1:7411 --timeout 2s
[ "$(podman network inspect "${project}_cluster" --format '{{.Internal}}')" = true ] ||
  fail "the cluster network is not internal"
for service in n1 n2 n3; do
  [ "$(addresses "$service" | awk 'NF { print $1 }')" = "${project}_cluster" ] ||
    fail "$service is attached to another network"
done

say "checking that a second start keeps the secrets"
checksums() { podman exec "$(container r1)" sh -c "sha256sum $secrets/*"; }
before=$(checksums)
podman start --attach "$(container init)" </dev/null || fail "the second run of init"
[ "$(checksums)" = "$before" ] || fail "the secrets changed"

say "publishing $count lines with confirms from a client container, killing n2 in the middle"
queues=(orders payments mails events)
for queue in "${queues[@]}"; do client segue queue declare "$queue" >/dev/null; done
publishers=()
for queue in "${queues[@]}"; do
  seq -f "$queue-%06.0f" 1 "$count" >"$work/$queue.in"
  client segue publish --queue "$queue" --lines --confirm <"$work/$queue.in" >"$work/$queue.publish" 2>&1 &
  publishers+=($!)
done
podman kill --signal KILL "$(container n2)" >/dev/null
is_healthy n1 || fail "the health check of n1 while n2 is down"
sleep 2
podman start "$(container n2)" >/dev/null
update_hosts_files
for i in "${!publishers[@]}"; do
  wait "${publishers[$i]}" || { cat "$work/${queues[$i]}.publish" >&2; fail "publishing to ${queues[$i]}"; }
done

say "killing n1 and n3, and restarting them"
podman kill --signal KILL "$(container n1)" "$(container n3)" >/dev/null
podman start "$(container n1)" "$(container n3)" >/dev/null
update_hosts_files
wait_until_up

say "backing up all nodes to the backup volume"
quietly podman exec "$(container n1)" segue backup --online /backup/test
expect_output ' 3 nodes' podman exec "$(container n2)" segue check /backup/test

say "adding n4 to the mounted configuration, without restarting the other containers"
sed -i '/^  - id: n3/i\  - {id: n4, endpoint: "tcp://n4:7411", listen: "tcp://0.0.0.0:7411"}' "$work/config/cluster.yaml"
podman run --detach --name "${project}_n4" --network "${project}_cluster" --network-alias n4 \
  -v "${project}_secrets:$secrets:ro" -v "$work/config:/etc/segue/config:ro" \
  "$image" segue-node --config $config --id n4 >/dev/null
services+=(n4)
update_hosts_files
podman exec "$(container r1)" timeout 120 segue cluster apply $config --wait || fail "adding n4"
[[ $(client segue shard list --json) == *'"node":"n4"'* ]] || fail "n4 received no shards"

say "draining and removing n1, the catalog leader"
client timeout 120 segue node drain n1 --wait || fail "draining n1"
client segue node remove n1 || fail "removing n1"
podman rm --force "$(container n1)" >/dev/null
services=(r1 n2 n3 n4)
wait_until_up
client segue queue declare after-drain >/dev/null || fail "declaring a queue without n1"

say "consuming everything"
for queue in "${queues[@]}"; do
  client timeout 120 segue consume "$queue" --count "$count" --ack >"$work/$queue.out" || fail "consuming $queue"
  cmp "$work/$queue.in" "$work/$queue.out" || fail "$queue: the consumed messages differ from the confirmed ones"
  printf '%-10s %d lines confirmed, %d consumed, equal\n' "$queue" "$count" "$(wc -l <"$work/$queue.out")"
done
podman exec "$(container r1)" segue status >/dev/null || fail "segue status in the router's container"
for service in r1 n2 n3; do eventually is_healthy "$service"; done
say "containers: all checks passed"
