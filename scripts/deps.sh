#!/usr/bin/env bash
# Installs the Debian packages that are missing: scripts/deps.sh [--quiet] GROUP...
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

group_build=(g++ cmake ninja-build ccache pkg-config protobuf-compiler libprotobuf-dev
  libzmq3-dev cppzmq-dev libsqlite3-dev libyaml-cpp-dev libfmt-dev libcli11-dev
  nlohmann-json3-dev libxxhash-dev libpcre2-dev libre2-dev libsodium-dev libboost1.81-dev libssl-dev
  prometheus-cpp-dev libcurl4-openssl-dev librabbitmq-dev libcpp-jwt-dev libjs-chart.js
  libgtest-dev libgmock-dev librapidcheck-dev)
group_test=(clang lld libclang-rt-14-dev llvm "$clang_format" clang-tidy shellcheck python3-pytest zsh)
# For the HTTP API, the metrics and the console.
group_test+=(python3-yaml python3-jsonschema openssl prometheus chromium chromium-driver python3-selenium)
# For token logins.
group_test+=(python3-jwt python3-cryptography)
# For replication.
group_test+=(etcd-server etcd-client iproute2 nftables spin)
# For AMQP.
group_test+=(python3-pika python3-celery amqp-tools amqp-specs python3-qpid-proton)
# For MQTT.
group_test+=(mosquitto mosquitto-clients python3-paho-mqtt libfaketime)
# For STOMP.
group_test+=(python3-stomp)
# npm fetches the JavaScript clients. Debian's package would conflict with another build of Node.js.
command -v npm >/dev/null || group_test+=(npm)
# For the Python client.
group_test+=(python3-zmq python3-protobuf python3-pip python3-venv python3-setuptools python3-wheel mypy mypy-protobuf)
# For the benchmarks that use peer_load, such as `./dev bench --peers`.
group_peers=(libqpid-proton11-dev libnats-dev libhiredis-dev nats-server redis-server python3-pika iproute2 linux-perf
  valgrind)
# For `./dev compat`.
group_compat=(python3-aio-pika ruby-bunny php-cli php-amqplib php-amqp php8.2-dev dpkg-dev golang-go
  golang-github-rabbitmq-amqp091-go-dev golang-uber-goleak-dev python3-oslo.messaging python3-oslotest
  python3-testscenarios nagios-plugins-rabbitmq)

quiet=false
packages=()
for word in "$@"; do
  case $word in
    --quiet) quiet=true ;;
    build) packages+=("${group_build[@]}") ;;
    test) packages+=("${group_test[@]}") ;;
    demo) packages+=(python3-zmq python3-protobuf) ;;
    etcd) packages+=(etcd-server) ;;
    peers) packages+=("${group_peers[@]}") ;;
    compat) packages+=("${group_compat[@]}") ;;
    package) packages+=(dpkg-dev help2man python3) ;;
    lintian) packages+=(lintian) ;;
    release) packages+=(patchelf xz-utils python3-pip python3-setuptools python3-wheel) ;;
    *) die "unknown package group '$word'" "one of: build test demo etcd peers compat package lintian release" ;;
  esac
done

installed() { dpkg-query -W -f='${Status}' "$1" 2>/dev/null | grep -q '^install ok installed$'; }

missing=()
for package in "${packages[@]}"; do
  installed "$package" || missing+=("$package")
done

if [ ${#missing[@]} -eq 0 ]; then
  $quiet || say "all ${#packages[@]} packages are installed"
  exit 0
fi

say "installing ${#missing[@]} Debian packages: ${missing[*]}"
as_root=()
if [ "$(id -u)" -ne 0 ]; then
  command -v sudo >/dev/null ||
    die "packages are missing and sudo is not installed" "as root: apt-get install ${missing[*]}"
  as_root=(sudo)
fi
# The tests, benchmarks and `segue up` start their own servers. Debian's services would run now and after
# every boot, Prometheus on all interfaces. A server that was already installed is left alone.
new_services=()
for package in "${missing[@]}"; do
  case $package in
    prometheus | etcd-server) new_services+=("${package%-server}") ;;
    mosquitto | nats-server | redis-server) new_services+=("$package") ;;
  esac
done
for service in "${new_services[@]}"; do
  say "masking the $service service; undo with: systemctl unmask $service"
  "${as_root[@]}" mkdir -p /etc/systemd/system
  [ -e "/etc/systemd/system/$service.service" ] ||
    "${as_root[@]}" ln -s /dev/null "/etc/systemd/system/$service.service"
done
"${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get update -qq
"${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends \
  "${missing[@]}"
if [ ! -d /run/systemd/system ]; then
  # Other init systems ignore the mask.
  for service in "${new_services[@]}"; do
    [ -e "/etc/init.d/$service" ] || continue
    "${as_root[@]}" /usr/sbin/invoke-rc.d --quiet "$service" stop
    "${as_root[@]}" /usr/sbin/update-rc.d "$service" disable
  done
fi
for package in "${missing[@]}"; do
  installed "$package" || die "package $package is still missing after apt-get install"
done
say "installed: ${missing[*]}"
