#!/usr/bin/env bash
# Builds and runs a benchmark. The first argument selects its driver in tests/bench.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

usage() {
  cat <<'END'
usage: ./dev bench BENCHMARK [OPTION...] [--save]

  rabbitmq            compare one process and three replicas with RabbitMQ
  separate-processes  compare a separate router and node with one process and with RabbitMQ
  placement           compare replicas with and without encryption with RabbitMQ, whose clients use other nodes
  mosquitto           compare MQTT with Mosquitto
  python              compare the Python client with pika
  tools               the time to move, delete, export, import and list, with the command and over HTTP
  encryption          the cost of CURVE
  queues              the memory and recovery time of 100,000 queues
  moves               the pause and speed of a shard move
  scaling             throughput of 8 nodes under CPU quotas, before and after balancing; needs root
  balancing           the loads of three nodes while automatic moves relieve one; needs root
  sizing              CPU time per message, and the cost of large clusters
  garbage             confirm times during garbage collection
  churn               disk use under random acknowledgements
  mqtt, mqtt-tls      the memory of idle MQTT devices
  instructions        compare the instructions per message with those of another build

--save updates the benchmark's section of docs/reference/performance.md; `instructions` has none.
Run `./dev bench BENCHMARK --help` for the other options. See also tests/bench/README.md.
END
}

arguments=()
save=()
for argument in "$@"; do
  if [ "$argument" = --save ]; then save=(--save); else arguments+=("$argument"); fi
done

python=(/usr/bin/python3 -B)
case ${1:---help} in
  -h | --help)
    usage
    exit
    ;;
  instructions)
    scripts/deps.sh --quiet build
    build_with_peer_load segue_programs
    exec "${python[@]}" tests/bench/instructions.py "${@:2}"
    ;;
  rabbitmq | separate-processes | placement)
    scripts/deps.sh --quiet build etcd
    build_with_peer_load segue_programs
    driver=("${python[@]}" tests/bench/peers.py)
    ;;
  mosquitto | python)
    scripts/deps.sh --quiet build test
    build release segue_programs
    driver=("${python[@]}" tests/bench/clients.py)
    ;;
  scaling | balancing)
    scripts/deps.sh --quiet build test etcd
    build release segue_programs
    driver=("${python[@]}" "tests/bench/$1.py")
    ;;
  mqtt | mqtt-tls | tools)
    scripts/deps.sh --quiet build test
    build release segue_programs
    driver=("${python[@]}" "tests/bench/${1%-tls}.py")
    ;;
  encryption | queues | moves | sizing | garbage | churn)
    scripts/deps.sh --quiet build
    build release segue_programs broker_matrix
    driver=(build/release/bin/broker_matrix)
    ;;
  *) die "unknown benchmark '$1'" 'run ./dev bench --help for the list' ;;
esac
if [[ " $* " =~ \ (-h|--help)\  ]]; then exec "${driver[@]}" --help; fi

commit=$(git rev-parse --short HEAD)
saved=(tests/bench/results.json docs/reference/performance.md 'docs/images/*.svg')
if [ -n "$(git status --porcelain -- . "${saved[@]/#/:!}")" ]; then
  commit+=' with uncommitted changes'
fi
origin="Commit $commit, $(date -u +%F): \`./dev bench ${arguments[*]}\`"
"${driver[@]}" "${arguments[@]}" | "${python[@]}" tests/bench/report.py "$origin" "${save[@]}"
