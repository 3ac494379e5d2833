#!/usr/bin/env bash
# Builds the programs in build/optimized/bin. The servers get profile-guided optimization, so they are compiled twice.
# Called by `./dev release`. See docs/decisions/0102-optimize-releases-with-a-profile.md.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

readonly directory=build/optimized

# build_servers STEP: see SEGUE_PROFILE in CMakeLists.txt.
build_servers() {
  cmake --preset optimized -DSEGUE_PROFILE="$1" >/dev/null
  build optimized segue-node segue-router segue-server
}

scripts/deps.sh --quiet build test
build_with_peer_load segue
# The counters of an earlier run would be added to the new ones.
rm -rf $directory
build_servers generate
cp build/release/bin/{segue,peer_load} $directory/bin
say "running the training workloads"
SEGUE_BIN=$PWD/$directory/bin /usr/bin/python3 -B tests/bench/training.py
build_servers use
