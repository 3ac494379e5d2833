#!/usr/bin/env bash
# Usage: scripts/build_commit.sh COMMIT
# Builds the programs of an earlier commit in build/COMMIT/bin, unless they are there already. The build is
# unoptimized, because that compiles much faster.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

commit=${1:?usage: scripts/build_commit.sh COMMIT}
dir=build/$commit
if [ ! -e "$dir/build.ninja" ]; then
  git cat-file -e "$commit" || die "commit $commit is not in this clone" 'run: git fetch --unshallow'
  mkdir -p "$dir/source"
  git archive "$commit" | tar -x -C "$dir/source"
  "$dir/source/scripts/deps.sh" --quiet build
  cmake -S "$dir/source" -B "$dir" -G Ninja -DSEGUE_TESTS=OFF -DSEGUE_BENCH=OFF >"$dir/configure.log"
fi
run_ninja "$commit" segue segue-router segue-node
