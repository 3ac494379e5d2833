#!/usr/bin/env bash
# Checks on a fresh Debian 13 that all package groups of ./dev resolve, that the Debian packages of this machine's build
# install, and that their broker keeps its messages through kill -9. Called by `./dev test containers`.
set -euo pipefail
bin=$(realpath "${1:?usage: tests/deploy/debian-13-test.sh BIN_DIR}")
cd "$(dirname "$0")/../.."
# shellcheck source=tests/deploy/test-lib.sh
. tests/deploy/test-lib.sh

readonly test_image=localhost/segue-test-debian-13-$$
trap 'podman rmi --force "$test_image" >/dev/null 2>&1; rm -rf "$work"' EXIT

scripts/deps.sh --quiet package
prepare_podman
say "resolving the package groups, and installing Segue's packages"
install -D -t "$work/context/scripts" scripts/{deps,lib}.sh
quietly deploy/debian/build.sh "$bin" "$work/context"
SEGUE_TEST_DEBIAN=trixie derive_image "$test_image" 'COPY . /src' \
  'RUN /src/scripts/deps.sh --resolve && apt-get install -y --no-install-recommends /src/*.deb'

say "checking that OpenSSL, curl and libsodium are the system's"
for library in ssl crypto curl sodium; do
  expect_output "lib$library\.so.* => /lib/[a-z0-9_]*-linux-gnu/" \
    podman run --rm --network none "$test_image" ldd /usr/bin/segue-server
done

say "checking that patchelf has left the dynamic section in read-only memory"
dpkg-deb --extract "$work"/context/segue_*.deb "$work/unpacked"
expect_output '\.data\.rel\.ro \.dynamic' readelf --wide --segments "$work/unpacked/usr/bin/segue-server"

expect_messages_survive_kill "$test_image"
say "Debian 13: all checks passed"
