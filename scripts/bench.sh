#!/usr/bin/env bash
# Builds and runs the broker benchmarks. The arguments are passed to broker_matrix, or to
# bench/replication.py if the first is "replication".
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

commit=$(git rev-parse --short HEAD)
if [ -n "$(git status --porcelain -- . ':!bench/RESULTS.md' ':!bench/results.json' ':!bench/scaling.svg')" ]; then
  commit+=' with uncommitted changes'
fi

scripts/deps.sh --quiet build
if [ "${1:-}" = replication ]; then
  scripts/deps.sh --quiet test bench
  build release segue segue-router segue-node
  printf "Commit %s, %s: \`./dev bench %s\`\n\n" "$commit" "$(date -u +%F)" "$*"
  exec /usr/bin/python3 -B bench/replication.py "${@:2}"
fi
build release segue segue-router segue-node pipeline_ceiling broker_matrix
exec build/release/bin/broker_matrix --title "Commit $commit, $(date -u +%F): \`./dev bench $*\`" "$@"
