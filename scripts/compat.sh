#!/usr/bin/env bash
# Compares Segue with RabbitMQ by running the tests in tests/compat. See usage() below.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

usage() {
  cat <<'END'
Usage: ./dev compat [PYTEST_OPTION...]

Runs the test suites of AMQP clients, random method sequences and random topologies against Segue and RabbitMQ 4.
Also compares the management APIs, migrates from RabbitMQ, and logs in with a real OpenID provider.
Use `-k NAME` to select tests. Requires root, npm, and RabbitMQ and Celery 5.5 or later in build/rabbitmq:

  micromamba create --yes --prefix "$PWD/build/rabbitmq" --channel conda-forge rabbitmq-server celery
END
}

if [[ ${1:-} == -h || ${1:-} == --help ]]; then
  usage
  exit 0
fi
[ -x build/rabbitmq/bin/rabbitmq-server ] || usage_error 'compat: RabbitMQ is not installed'
[ "$(id -u)" -eq 0 ] || usage_error 'compat: creating a network namespace requires root'
command -v npm >/dev/null || usage_error 'compat: npm is not installed'

# The latest release on npm does not contain its tests.
install_amqplib() (
  cd "$suites"
  npm pack --silent amqplib@0.10.9
  tar -xzf amqplib-0.10.9.tgz
  (cd package && npm install --silent --ignore-scripts)
  mv package amqplib
)

# Downloads Debian's source package through a private copy of the system's package sources.
install_php_amqp() (
  mkdir -p "$suites/apt/lists/partial" "$suites/apt/sources"
  cd "$suites/apt"
  sed -n 's/^deb /deb-src /p' /etc/apt/sources.list >sources.list 2>/dev/null || true
  sed 's/^Types:.*/Types: deb-src/' /etc/apt/sources.list.d/debian.sources >sources/debian.sources || true
  local apt=(apt-get -qq -o "Dir::Etc::SourceList=$PWD/sources.list" -o "Dir::Etc::SourceParts=$PWD/sources"
    -o "Dir::State::Lists=$PWD/lists" -o "Dir::Cache=$PWD" -o APT::Sandbox::User=root)
  "${apt[@]}" update && "${apt[@]}" source php-amqp && mv php-amqp-*/amqp-*/ ../php-amqp
)

# Unpacks Debian 13's oslo.messaging, because Debian 12's cannot use streams. Installs nothing in the system.
install_oslo() (
  mkdir -p "$suites/apt13/lists/partial"
  cd "$suites/apt13"
  sed -n '1,/^$/{s/^Suites:.*/Suites: trixie/;p}' /etc/apt/sources.list.d/debian.sources >debian.sources
  local apt=(apt-get -qq -o Dir::Etc::SourceList=/dev/null -o "Dir::Etc::SourceParts=$PWD"
    -o "Dir::State::Lists=$PWD/lists" -o "Dir::Cache=$PWD" -o APT::Sandbox::User=root)
  "${apt[@]}" update && "${apt[@]}" download python3-oslo.messaging && dpkg-deb -x python3-oslo.messaging_*.deb ../oslo
)

# Fills the cache in build/npm, because the tests cannot reach the registry from their network namespace.
fetch_javascript_clients() {
  PYTHONPATH=tests/operations/support /usr/bin/python3 -B -c '
from npm_packages import open_package
from reconnecting_clients import PACKAGES
for package in PACKAGES:
    open_package(*package).close()' >/dev/null
}

scripts/deps.sh --quiet build slow compat
build release segue_programs
suites=$PWD/build/compat
mkdir -p "$suites"
fetch_javascript_clients
[ -d "$suites/amqplib" ] || install_amqplib
[ -d "$suites/oidc/node_modules/oidc-provider" ] ||
  npm install --silent --ignore-scripts --prefix "$suites/oidc" oidc-provider@9.17.0
[ -d "$suites/php-amqp" ] || install_php_amqp || say 'the source of php-amqp is unavailable, so its suite is skipped'
[ -d "$suites/oslo" ] || install_oslo || say 'a newer oslo.messaging is unavailable, so its use of streams is not tested'
# Some suites insist on port 5672, so the brokers get their own network.
exec unshare --net sh -c 'ip link set lo up && exec "$@"' - \
  /usr/bin/python3 -B -m pytest -p no:cacheprovider -rsP --durations=5 tests/compat "$@"
