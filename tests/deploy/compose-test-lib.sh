# Functions shared by the tests of the compose files. Source this file from the repository root, and list
# the long-running services in `services`.
# shellcheck shell=bash

# shellcheck source=tests/deploy/test-lib.sh
. tests/deploy/test-lib.sh

readonly project=seguetest$$
readonly secrets=/etc/segue/secrets
services=()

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
  podman network rm "$project"_{clients,cluster,etcd} >/dev/null 2>&1 || true
  rm -rf "$work"
  exit "$code"
}
trap cleanup EXIT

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
    address=${address:-$(address_in etcd "$service")}
    [ -z "$address" ] || printf '%s %s\n' "$address" "$service" >>"$work/hosts"
  done
  for service in "${services[@]}"; do
    podman exec -i -u 0 "$(container "$service")" sh -c 'cat >/etc/hosts' <"$work/hosts" || true
  done
}

client() {
  podman run --rm -i --network "${project}_clients" -e "SEGUE_ROUTER=$routers" \
    -v "$work/router.key.pub:/router.key.pub:ro" -e SEGUE_ROUTER_KEY_FILE=/router.key.pub \
    -e SEGUE_USER=admin -e "SEGUE_PASSWORD=$password" "$image" "$@"
}

# check_amqp ROUTER: uses the AMQP port that the router publishes on the host.
check_amqp() {
  local address
  address=$(podman port "$(container "$1")" 5672)
  [[ $address == 127.0.0.1:* ]] || fail "AMQP is published on $address"
  amqp=(--server 127.0.0.1 --port "${address##*:}" --username admin --password "$password")
  expect_amqp_round_trip command
  expect_refusal ACCESS_REFUSED amqp-get "${amqp[@]}" --password wrong --queue over-amqp
}

wait_until_up() { eventually client segue status; }
is_healthy() { podman healthcheck run "$(container "$1")"; }

# start_topology FILE: starts a compose file, and waits until the cluster is up.
start_topology() {
  # Let podman choose the host's ports, so that the test cannot conflict with a running cluster.
  sed -E -e 's/"127.0.0.1:[0-9]+:/"127.0.0.1::/g' -e "s|segue:latest|$image|" "$1" >"$work/compose.yaml"
  cp -r deploy/config "$work"
  compose up -d --no-build >"$work/up.log" 2>&1 || { cat "$work/up.log" >&2; fail "compose up"; }
  [ "$(podman wait "$(container init)")" = 0 ] || { cat "$work/up.log" >&2; fail "generating the secrets"; }
  update_hosts_files

  # A client gets only the router's public key and a password.
  podman exec "$(container r1)" cat "$secrets/router.key.pub" >"$work/router.key.pub"
  chmod 644 "$work/router.key.pub"
  password=$(podman exec "$(container r1)" cat "$secrets/admin-password")
  local service
  routers=
  for service in "${services[@]}"; do
    [[ $service != r* ]] || routers+=${routers:+,}tcp://$(address_in clients "$service"):5680
  done
  wait_until_up
}
