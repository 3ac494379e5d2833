#!/usr/bin/env bash
# Builds the image, starts deploy/compose.yaml, publishes and consumes from a client container, kills a
# node's container under load, restarts it, and checks that nothing confirmed was lost. Adds a node
# and drains another. Also checks that clients need the secrets, and that nodes are on an internal network.
#
# Runs on podman, as root, without a registry: the base image is made with debootstrap under the name
# that the Dockerfile's FROM uses. Called by `./dev containers`.
set -euo pipefail
cd "$(dirname "$0")/.."

case ${1:-} in
  '') ;;
  -h | --help)
    sed -n '2,8s/^# \{0,1\}//p' "$0"
    exit 0
    ;;
  *)
    printf "containers: unknown option '%s'; it takes none\n\nUsage: ./dev containers\n" "$1" >&2
    exit 64
    ;;
esac

readonly base_image=docker.io/library/debian:bookworm-slim
readonly project=seguetest$$
readonly secrets=/etc/segue/secrets
readonly count=20000
work=$(mktemp -d)
services=(r1 n1 n2 n3)

say() { printf '== %s\n' "$*"; }
fail() { printf 'FAILED: %s\n' "$*" >&2; exit 1; }

# These settings let podman run on hosts without systemd or journald.
if [ -z "${CONTAINERS_CONF:-}" ]; then
  cat >"$work/containers.conf" <<'CONF'
[containers]
default_ulimits = ["nofile=1024:1024", "nproc=1000:1000"]
log_driver = "k8s-file"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
CONF
  export CONTAINERS_CONF=$work/containers.conf
fi

compose() { podman-compose -p "$project" -f "$work/compose.yaml" "$@"; }
container() { podman ps -a --filter "name=${project}_$1" --format '{{.Names}}' | head -n 1; }

cleanup() {
  local code=$?
  if [ "$code" -ne 0 ]; then
    for service in init "${services[@]}"; do
      printf -- '-- last lines of %s\n' "$service" >&2
      podman logs --tail 15 "$(container "$service")" >&2 2>&1 || true
    done
  fi
  podman rm --force --volumes "${project}_n4" >/dev/null 2>&1 || true
  compose down -v >"$work/down.log" 2>&1 || true
  podman network rm "${project}_clients" "${project}_cluster" >/dev/null 2>&1 || true
  rm -rf "$work"
  exit "$code"
}
trap cleanup EXIT

packages=()
for pair in podman:podman podman-compose:podman-compose runc:runc debootstrap:debootstrap iptables:iptables; do
  command -v "${pair%%:*}" >/dev/null || packages+=("${pair##*:}")
done
[ -x /usr/lib/podman/netavark ] || packages+=(netavark)
[ -x /usr/lib/podman/aardvark-dns ] || packages+=(aardvark-dns)
if [ ${#packages[@]} -gt 0 ]; then
  say "installing ${packages[*]}"
  apt-get update -q >"$work/apt.log" 2>&1 || true
  DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends "${packages[@]}" >>"$work/apt.log" 2>&1 ||
    { tail -n 20 "$work/apt.log" >&2; fail "could not install ${packages[*]}"; }
fi

if ! podman image exists "$base_image"; then
  say "creating the base image with debootstrap"
  debootstrap --variant=minbase bookworm "$work/base" >"$work/debootstrap.log" 2>&1 ||
    { tail -n 20 "$work/debootstrap.log" >&2; fail "debootstrap did not finish"; }
  # Use the host's APT download settings inside the image.
  apt-config dump | grep '^Acquire::' | grep -v 'Languages\|GzipIndexes' >"$work/base/etc/apt/apt.conf.d/90host" || true
  tar -C "$work/base" -c . | podman import - "$base_image" >/dev/null
  rm -rf "$work/base"
fi

say "building the image"
cache=()
if command -v ccache >/dev/null; then
  directory=$(ccache --get-config cache_dir)
  mkdir -p "$directory"
  cache=(--volume "$directory:/ccache")
  [ -z "${LANG:-}" ] || cache+=(--build-arg "LANG=$LANG")
fi
podman build --isolation=chroot --network=host "${cache[@]}" -t segue:latest -f deploy/Dockerfile . >"$work/build.log" 2>&1 ||
  { tail -n 40 "$work/build.log" >&2; fail "the image did not build"; }
printf 'image: %s\n' "$(podman image inspect segue:latest --format '{{.Size}}' | awk '{printf "%.0f MiB", $1/1048576}')"
user=$(podman image inspect segue:latest --format '{{.Config.User}}')
[ "$user" = segue ] || fail "the image runs as '$user', not as segue"

say "starting one router and three nodes"
# Remove the fixed host port, so that the test cannot conflict with a running cluster.
sed -e '/ports:/d' deploy/compose.yaml >"$work/compose.yaml"
compose up -d --no-build >"$work/up.log" 2>&1 || { cat "$work/up.log" >&2; fail "compose up"; }
[ "$(podman wait "$(container init)")" = 0 ] || { cat "$work/up.log" >&2; fail "generating the secrets"; }

# addresses SERVICE: prints one line "NETWORK ADDRESS" for each network of the service's container.
addresses() {
  # shellcheck disable=SC2016  # these are template variables
  podman inspect "$(container "$1")" \
    --format '{{range $name, $net := .NetworkSettings.Networks}}{{println $name $net.IPAddress}}{{end}}'
}
address_in() { addresses "$2" | awk -v network="${project}_$1" '$1 == network { print $2 }'; }

# A restarted container gets a new address, and podman 4's DNS server may then stop responding for a
# minute. Write the current addresses to /etc/hosts in every container instead.
update_hosts_files() {
  local service address
  echo '127.0.0.1 localhost' >"$work/hosts"
  for service in "${services[@]}"; do
    address=$(address_in cluster "$service")
    [ -z "$address" ] || printf '%s %s\n' "$address" "$service" >>"$work/hosts"
  done
  for service in "${services[@]}"; do
    podman exec -i -u 0 "$(container "$service")" sh -c 'cat >/etc/hosts' <"$work/hosts" || true
  done
}
update_hosts_files

# A client gets only the router's public key and a password.
podman exec "$(container r1)" cat "$secrets/router.key.pub" >"$work/router.key.pub"
chmod 644 "$work/router.key.pub"
password=$(podman exec "$(container r1)" cat "$secrets/admin-password")
router=$(address_in clients r1)

client() {
  podman run --rm -i --network "${project}_clients" --add-host "r1:$router" -e SEGUE_ROUTER=tcp://r1:5680 \
    -v "$work/router.key.pub:/router.key.pub:ro" -e SEGUE_ROUTER_KEY_FILE=/router.key.pub \
    -e SEGUE_USER=admin -e "SEGUE_PASSWORD=$password" segue:latest "$@"
}

# expect_refusal TEXT COMMAND...: requires the command to fail and print TEXT.
expect_refusal() {
  if "${@:2}" </dev/null >"$work/refusal.txt" 2>&1 || ! grep -q "$1" "$work/refusal.txt"; then
    cat "$work/refusal.txt" >&2
    fail "expected '$1' from: ${*:2}"
  fi
}

wait_until_up() {
  local deadline=$((SECONDS + 120))
  until client segue status >"$work/status.txt" 2>&1 && ! grep -qi 'down\|unavailable' "$work/status.txt"; do
    [ $SECONDS -lt $deadline ] || { cat "$work/status.txt" >&2; fail "the cluster did not come up"; }
    sleep 1
  done
}

wait_until_up
cat "$work/status.txt"

say "checking that outsiders are refused"
expect_refusal ACCESS_REFUSED client env -u SEGUE_USER -u SEGUE_PASSWORD segue status
expect_refusal handshake client env -u SEGUE_ROUTER_KEY_FILE segue status --timeout 2s
expect_refusal handshake podman exec "$(container r1)" env -u SEGUE_CONFIG segue status -r n1:7101 --timeout 2s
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
podman exec "$(container n1)" segue status --member n1 >/dev/null || fail "the health check of n1 while n2 is down"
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

say "adding n4, which the running containers' configuration does not list"
sed '/^  - id: n3/i\  - {id: n4, endpoint: "tcp://n4:7101", listen: "tcp://0.0.0.0:7101"}' deploy/cluster.yaml >"$work/cluster.yaml"
chmod 644 "$work/cluster.yaml"
podman run --detach --name "${project}_n4" --network "${project}_cluster" --network-alias n4 \
  -v "${project}_secrets:$secrets:ro" -v "$work/cluster.yaml:/etc/segue/cluster.yaml:ro" \
  -e SEGUE_ROUTER=tcp://r1:5680 -e "SEGUE_CONFIG=$secrets/cli.json" \
  segue:latest segue-node --config /etc/segue/cluster.yaml --id n4 >/dev/null
services+=(n4)
update_hosts_files
podman exec "$(container n4)" timeout 120 segue cluster apply /etc/segue/cluster.yaml --wait || fail "adding n4"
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
for service in "${services[@]}"; do
  podman exec "$(container "$service")" segue status --member "$service" >/dev/null || fail "the health check of $service"
done
say "containers: all checks passed"
