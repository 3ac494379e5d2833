#!/usr/bin/env bash
# Builds and runs the broker benchmarks. All arguments are passed to broker_matrix.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

commit=$(git rev-parse --short HEAD)
if [ -n "$(git status --porcelain -- . ':!bench/RESULTS.md' ':!bench/results.json' ':!bench/scaling.svg')" ]; then
  commit+=' with uncommitted changes'
fi

scripts/deps.sh --quiet build
build release segue segue-router segue-node pipeline_ceiling broker_matrix
exec build/release/bin/broker_matrix --title "Commit $commit, $(date -u +%F): \`./dev bench $*\`" "$@"
