#!/usr/bin/env bash
# Installs libsegue-dev on a fresh Debian 12, and builds and runs its examples. Called by release-test.sh.
# Usage: tests/deploy/dev-package-test.sh DIRECTORY, where DIRECTORY holds the Debian packages of a release.
set -euo pipefail
dist=$(realpath "$1")
cd "$(dirname "$0")/../.."
# shellcheck source=tests/deploy/test-lib.sh
. tests/deploy/test-lib.sh
trap 'rm -rf "$work"' EXIT
readonly test_image=localhost/segue-test-dev

# run SCRIPT: runs a script in a new container without a network, in which /tests has the examples' CMake projects.
run() { podman run --rm --network none -v "$PWD/tests:/tests:ro" $test_image bash -ec "$1"; }
# build_examples COMPONENT: prints the commands that build the examples of client or storage, and enter /build.
build_examples() {
  echo "cmake -S /tests/$1/install -B /build -DHEADERS_DIR=/usr/include \
    -DEXAMPLES_DIR=/usr/share/doc/libsegue-dev/examples
    cmake --build /build --parallel 2; cd /build"
}

prepare_podman
mkdir -p "$work/context"
cp "$dist"/*.deb "$(command -v micromamba)" "$work/context"
install -D -t "$work/context/scripts" scripts/{lib,toolchain}.sh
# No library is named here, so the package's dependencies must be complete.
derive_image $test_image 'COPY *.deb /' 'RUN rm -f /etc/dpkg/dpkg.cfg.d/docker' \
  "$(apt_install '/*.deb' ca-certificates libc6-dev make protobuf-compiler)" \
  'COPY micromamba /usr/local/bin/' 'COPY scripts /scripts' 'RUN /scripts/toolchain.sh'

expect_output '^order 999$' run "$(build_examples client)
  segue up --nodes 1 --data-dir /tmp/data >/tmp/up.log 2>&1 &
  segue queue declare orders; ./publish; ./consume"
expect_output '^found 2$' run "$(build_examples storage); ./embedded_queue /tmp/queue; ./embedded_queue /tmp/queue"
quietly run 'protoc -I /usr/include --java_out=/tmp segue/v1/{client,shared,types}.proto'
say "libsegue-dev: all checks passed"
