#!/bin/bash
# Prepares the keys and the first user, and then becomes segue-server. This is the default command of the container
# image. See docs/how-to/run-one-process.md.
set -euo pipefail
umask 077

readonly data=/var/lib/segue
readonly generated_password=$data/admin-password
readonly login_file=$data/.config/segue/config.json

json_string() {
  local text=${1//\\/\\\\}
  text=${text//$'\t'/\\t}
  text=${text//$'\n'/\\n}
  printf '"%s"' "${text//\"/\\\"}"
}

if [ ! -w $data ]; then
  echo "segue: user $(id -u) cannot write to $data; make that user the owner of the mounted directory" >&2
  exit 73
fi
if [ -n "${RABBITMQ_DEFAULT_USER_FILE:-}${RABBITMQ_DEFAULT_PASS_FILE:-}" ]; then
  echo "segue: RABBITMQ_DEFAULT_*_FILE is not supported; set SEGUE_ADMIN_USER and SEGUE_ADMIN_PASSWORD_FILE" >&2
  exit 78
fi
if [ -e /var/lib/rabbitmq ]; then
  echo "segue: warning: /var/lib/rabbitmq is not used; to keep the messages, mount a new volume at $data" >&2
fi
# An interrupted first start can leave half of a key pair.
if [ ! -s $data/router.key ] || [[ ! -s $data/router.key.pub && ! -e $data/n1 ]]; then
  rm -f $data/router.key{,.pub}
  segue keygen $data/router.key >/dev/null
fi

definitions=()
default_user='admin'
for file in /etc/segue/definitions.{json,yaml} /etc/rabbitmq/definitions.json; do
  [ -e "$file" ] || continue
  definitions+=(--definitions "$file")
  default_user='segue-admin' # the first user would take the place of the file's user of the same name
done
if [ -n "${RABBITMQ_DEFAULT_VHOST:-}" ]; then
  echo "{\"vhosts\": [{\"name\": $(json_string "$RABBITMQ_DEFAULT_VHOST")}]}" >/tmp/vhost.json
  definitions+=(--definitions /tmp/vhost.json)
fi

# RabbitMQ's first user is called guest unless its variable says otherwise.
user=${SEGUE_ADMIN_USER:-${RABBITMQ_DEFAULT_USER:-${RABBITMQ_DEFAULT_PASS:+guest}}}
password=${SEGUE_ADMIN_PASSWORD:-${RABBITMQ_DEFAULT_PASS:-}}
[ -z "${SEGUE_ADMIN_PASSWORD_FILE:-}" ] || password=$(head -n 1 "$SEGUE_ADMIN_PASSWORD_FILE" | tr -d '\r')
is_generated=false
if [ -z "$password" ]; then
  # The file outlives a first start that fails before the password is printed.
  [ -s $generated_password ] || [ -e $data/n1 ] || head -c 15 /dev/urandom | base32 >$generated_password
  if [ -s $generated_password ]; then
    password=$(<$generated_password)
    is_generated=true
    user=${user:-$default_user}
  fi
fi
user=${user:-admin}
# Nobody connects from inside the container. A guest from a definitions file is not exposed by accident.
[ "$user" != guest ] || export SEGUE_ALLOW_REMOTE_GUEST=${SEGUE_ALLOW_REMOTE_GUEST:-true}
# In Kubernetes, clients can use the host name SERVICE.NAMESPACE.
namespace=$(sed -n 's/^search \([^. ]*\)\.svc\..*/\1/p' /etc/resolv.conf 2>/dev/null) || true
export SEGUE_NAMESPACE=${SEGUE_NAMESPACE:-$namespace}

has_users=false
[ ! -e $data/n1 ] || has_users=true
# This lets `docker exec CONTAINER segue` log in. The volume keeps only a generated password, which has 24
# letters and digits. For any other login, it has a link to a file in memory.
login=${password:+", \"user\": $(json_string "$user"), \"password\": $(json_string "$password")"}
kept=$(grep -sEo '"password": "[A-Z2-7]{24}"' $login_file) || true
if [[ $has_users == false || -L $login_file || -z $kept || $login == *"$kept" ]]; then
  mkdir -p "${login_file%/*}"
  [ ! -L $login_file ] || rm -f "$(readlink $login_file)"
  rm -f $login_file
  $is_generated || ln -s "$(mktemp -p /dev/shm 2>/dev/null || mktemp)" $login_file
  echo "{\"router_key_file\": \"$data/router.key.pub\"$login}" >$login_file
fi

announce() {
  until curl --silent --fail --noproxy '*' --output /dev/null http://127.0.0.1:15692/readyz; do
    kill -0 $$ 2>/dev/null || return
    sleep "${pause:=0.02}"
    [ $SECONDS -lt 3 ] || pause=0.5
  done
  if $is_generated; then
    echo "Log in as '$user' with the password $password. It is not shown again."
    rm $generated_password
  elif $has_users && [ -n "$password" ]; then
    # Exit code 1 is a refusal.
    SEGUE_USER=$user SEGUE_PASSWORD=$password segue vhost list --timeout 5 &>/dev/null || [ $? != 1 ] ||
      echo "segue: warning: the volume has users, so the login in the environment is ignored; see \`segue user --help\`" >&2
  fi
  # Testcontainers waits for these first three words.
  echo 'Server startup complete. AMQP is on port 5672, and the console on port 15672.'
}

announce &
export SEGUE_ADMIN_USER=$user SEGUE_ADMIN_PASSWORD=$password SEGUE_MEMORY_LIMIT=${SEGUE_MEMORY_LIMIT:-auto}
exec segue-server --config /etc/segue/cluster.yaml "${definitions[@]}"
