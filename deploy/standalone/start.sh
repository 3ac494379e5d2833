#!/bin/bash
# Runs one router and one node, and exits when either does. This is the default command of the container
# image. See docs/how-to/run-in-a-container.md.
set -euo pipefail
umask 077

readonly config=/etc/segue/cluster.yaml
readonly data=/var/lib/segue
readonly generated_password=$data/admin-password

json_string() {
  local text=${1//\\/\\\\}
  printf '"%s"' "${text//\"/\\\"}"
}

if [ ! -w $data ]; then
  echo "segue: user $(id -u) cannot write to $data; use a named volume, or make that user its owner" >&2
  exit 73
fi
[ -e $data/router.key ] || segue keygen $data/router.key >/dev/null

definitions=()
has_administrator=false
for file in /etc/segue/definitions.{json,yaml} /etc/rabbitmq/definitions.json; do
  [ -e "$file" ] || continue
  definitions+=(--definitions "$file")
  if grep -qw administrator "$file"; then has_administrator=true; fi
done
if [ -n "${RABBITMQ_DEFAULT_VHOST:-}" ]; then
  echo "{\"vhosts\": [{\"name\": $(json_string "$RABBITMQ_DEFAULT_VHOST")}]}" >/tmp/vhost.json
  definitions+=(--definitions /tmp/vhost.json)
fi

# RabbitMQ's first user is called guest unless its variable says otherwise.
user=${SEGUE_ADMIN_USER:-${RABBITMQ_DEFAULT_USER:-${RABBITMQ_DEFAULT_PASS:+guest}}}
password=${SEGUE_ADMIN_PASSWORD:-${RABBITMQ_DEFAULT_PASS:-}}
[ -z "${SEGUE_ADMIN_PASSWORD_FILE:-}" ] || password=$(head -n 1 "$SEGUE_ADMIN_PASSWORD_FILE")
if [ -z "$password" ] && { [ -n "$user" ] || ! $has_administrator; }; then
  # The file outlives a first start that fails before the password is printed.
  [ -s $generated_password ] || [ -e $data/announced ] ||
    head -c 15 /dev/urandom | base32 >$generated_password
  [ ! -s $generated_password ] || password=$(<$generated_password)
fi
user=${user:-admin}

# This lets `docker exec CONTAINER segue` log in. The data directory is the home directory.
mkdir -p $data/.config/segue
login=${password:+", \"user\": $(json_string "$user"), \"password\": $(json_string "$password")"}
echo "{\"router_key_file\": \"$data/router.key.pub\"$login}" >$data/.config/segue/config.json

# run PERCENT PROGRAM ARGUMENT...: runs a server with that share of the container's memory limit.
run() {
  local limit
  limit=$(cat /sys/fs/cgroup/{memory.max,memory/memory.limit_in_bytes} 2>/dev/null) || true
  # Without a limit, cgroup v2 reports "max", and v1 a number with 19 digits.
  if [[ -z ${SEGUE_MEMORY_LIMIT:-} && $limit =~ ^[0-9]{1,13}$ ]]; then
    limit=$((limit * $1 / 100 >> 20))
    export SEGUE_MEMORY_LIMIT=$((limit > 64 ? limit : 64))MiB
  fi
  exec "${@:2}" --config $config
}

announce() {
  until curl --silent --fail --noproxy '*' --output /dev/null http://127.0.0.1:15692/readyz; do
    sleep "${pause:=0.02}"
    [ $SECONDS -lt 3 ] || pause=0.5
  done
  if [ ! -e $data/announced ] && [ -s $generated_password ] && [ "$password" = "$(<$generated_password)" ]; then
    echo "Log in as '$user' with the password $password. It is not shown again."
  fi
  touch $data/announced
  # Testcontainers waits for these first three words.
  echo 'Server startup complete. AMQP is on port 5672, and the console on port 15672.'
}

stopping=false
trap 'stopping=true' TERM INT
SEGUE_ADMIN_USER=$user SEGUE_ADMIN_PASSWORD=$password run 55 segue-node --id n1 "${definitions[@]}" &
node=$!
run 25 segue-router --id r1 &
router=$!
announce &
trap 'kill -HUP $node $router' HUP

code=0
while ! $stopping && kill -0 $node && kill -0 $router; do
  wait -n $node $router || true
done 2>/dev/null
# The router stops first, so that the node can still confirm its last publishes.
for server in $router $node; do
  kill "$server" 2>/dev/null || true
  wait "$server" || code=$?
done
exit $code
