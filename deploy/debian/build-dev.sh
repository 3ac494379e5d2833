#!/usr/bin/env bash
# Builds the package libsegue-dev and prints its path: deploy/debian/build-dev.sh BUILD_DIR OUTPUT_DIR
# Called by `./dev release`. Requires that the targets segue_client and segue_embedded_queue are built.
set -euo pipefail
build_dir=$(realpath "$1")
output=$(realpath "$2")
cd "$(dirname "$0")/../.."
# shellcheck source=deploy/debian/lib.sh
. deploy/debian/lib.sh
prefix=$stage/debian/libsegue-dev/usr
documents=$prefix/share/doc/libsegue-dev

for component in client storage; do
  cmake --install "$build_dir" --component $component --prefix "$prefix" >/dev/null
done
strip --strip-debug --enable-deterministic-archives "$prefix"/lib/*.a
install -D -t "$prefix/include/segue/v1" -m 644 common/proto/segue/v1/{client,shared,types}.proto
install -D -t "$documents/examples" -m 644 {client,storage}/examples/*.cc
# This header-only library is compiled into the client.
install -D -m 644 /usr/share/doc/cppzmq-dev/copyright "$documents/licenses/cppzmq-dev"

# shellcheck disable=SC2016  # this is a field of dpkg-query
upstream_version() { dpkg-query --show --showformat '${source:Upstream-Version}' "$1"; }

cd "$stage"
# The static libraries link only with the releases of Protobuf and fmt that they were compiled with.
make_package libsegue-dev "$(sed -n 's/^CMAKE_PROJECT_VERSION:STATIC=//p' "$build_dir/CMakeCache.txt")" "$output" \
  -Vprotobuf="$(upstream_version libprotobuf-dev)" -Vfmt="$(upstream_version libfmt-dev)"
