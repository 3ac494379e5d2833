#!/usr/bin/env bash
# Builds and runs the broker benchmarks. The arguments are passed to broker_matrix, or to a script in tests/bench if the
# first is "replication", "migration", "one-queue", "instructions", "recovery", "mqtt", "fleet", "protocols" or
# "--peers".
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

commit=$(git rev-parse --short HEAD)
generated=(RESULTS.md results.json scaling.svg churn.svg PEERS.md peers.json peers.svg {SINGLE,REPLICAS,NATIVE}.md
  {single,replicas,native}.{json,svg} MQTT.md mqtt.json fleet.json PROTOCOLS.md protocols.json)
if [ -n "$(git status --porcelain -- . "${generated[@]/#/:!tests/bench/}")" ]; then
  commit+=' with uncommitted changes'
fi

scripts/deps.sh --quiet build
if [ "${1:-}" = replication ]; then
  scripts/deps.sh --quiet test
  build_with_peer_load segue_programs
  printf "Commit %s, %s: \`./dev bench %s\`\n\n" "$commit" "$(date -u +%F)" "$*"
  exec /usr/bin/python3 -B tests/bench/replication.py "${@:2}"
fi
if [[ ${1:-} =~ ^(migration|one-queue|instructions|recovery)$ ]]; then
  build_with_peer_load segue_programs
  printf "Commit %s, %s: \`./dev bench %s\`\n\n" "$commit" "$(date -u +%F)" "$*"
  exec /usr/bin/python3 -B "tests/bench/${1/-/_}.py" "${@:2}"
fi
if [ "${1:-}" = mqtt ]; then
  scripts/deps.sh --quiet test
  build release segue_programs mqtt_load
  exec /usr/bin/python3 -B tests/bench/mqtt.py --title "Commit $commit, $(date -u +%F): \`./dev bench $*\`" "${@:2}"
fi
if [ "${1:-}" = fleet ]; then
  scripts/deps.sh --quiet test
  build release segue_programs
  exec /usr/bin/python3 -B tests/bench/fleet.py --title "Commit $commit, $(date -u +%F): \`./dev bench $*\`" "${@:2}"
fi
if [ "${1:-}" = protocols ]; then
  build_with_peer_load segue_programs
  exec /usr/bin/python3 -B tests/bench/protocols.py --title "Commit $commit, $(date -u +%F): \`./dev bench $*\`" \
    "${@:2}"
fi
if [ "${1:-}" = --peers ]; then
  scripts/deps.sh --quiet etcd
  build_with_peer_load segue_programs
  exec /usr/bin/python3 -B tests/bench/peers.py --title "Commit $commit, $(date -u +%F): \`./dev bench $*\`" "${@:2}"
fi
build release segue_programs pipeline_ceiling broker_matrix
exec build/release/bin/broker_matrix --title "Commit $commit, $(date -u +%F): \`./dev bench $*\`" "$@"
