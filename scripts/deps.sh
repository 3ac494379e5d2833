#!/usr/bin/env bash
# Installs the Debian packages that are missing: scripts/deps.sh [--quiet] GROUP...
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

group_build=(g++ cmake ninja-build ccache pkg-config protobuf-compiler libprotobuf-dev
  libzmq3-dev cppzmq-dev libsqlite3-dev libyaml-cpp-dev libspdlog-dev libfmt-dev libcli11-dev
  nlohmann-json3-dev libxxhash-dev libre2-dev libsodium-dev libboost1.81-dev libssl-dev prometheus-cpp-dev
  libjs-chart.js libgtest-dev libgmock-dev libbenchmark-dev librapidcheck-dev)
group_test=(clang libclang-rt-14-dev llvm clang-format clang-tidy shellcheck python3-pytest)
# For the HTTP API, the metrics and the console.
group_test+=(python3-yaml python3-jsonschema openssl prometheus chromium chromium-driver python3-selenium)
# For the Python client.
group_test+=(python3-zmq python3-protobuf python3-pip python3-venv python3-setuptools python3-wheel mypy mypy-protobuf)

quiet=false
packages=()
for word in "$@"; do
  case $word in
    --quiet) quiet=true ;;
    build) packages+=("${group_build[@]}") ;;
    test) packages+=("${group_test[@]}") ;;
    package) packages+=(dpkg-dev) ;;
    *) die "unknown package group '$word'" "one of: build test package" ;;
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
# The tests start their own Prometheus. Debian's service would listen on all interfaces, now and after
# every boot. A Prometheus that was already installed is left alone.
new_prometheus=false
if [[ " ${missing[*]} " == *" prometheus "* ]]; then
  new_prometheus=true
  say "masking the prometheus service; undo with: systemctl unmask prometheus"
  "${as_root[@]}" mkdir -p /etc/systemd/system
  [ -e /etc/systemd/system/prometheus.service ] ||
    "${as_root[@]}" ln -s /dev/null /etc/systemd/system/prometheus.service
fi
"${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get update -qq
"${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends \
  "${missing[@]}"
if $new_prometheus && [ ! -d /run/systemd/system ]; then
  # Other init systems ignore the mask.
  "${as_root[@]}" /usr/sbin/invoke-rc.d --quiet prometheus stop
  "${as_root[@]}" /usr/sbin/update-rc.d prometheus disable
fi
for package in "${missing[@]}"; do
  installed "$package" || die "package $package is still missing after apt-get install"
done
say "installed: ${missing[*]}"
