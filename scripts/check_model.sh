#!/usr/bin/env bash
# Checks the Spin models in tests/models/. See usage() below.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

usage() {
  cat <<'END'
Usage: scripts/check_model.sh [--soak]
       scripts/check_model.sh MODEL MIN_IN_SYNC CHANGES ENTRIES LOSSES [PLANTED_ERROR...]

The first form checks that the models are safe within small bounds, or larger ones with --soak, and that the
planted errors are found. The second form runs one search, and prints the counterexample if there is one.
MODEL is replication or lease. tests/models/README.md explains the other arguments.
END
}

models=$PWD/tests/models
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
hash_bits=22
options=(-O1)
failed=0

# compile MODEL: builds the verifier, unless it exists.
compile() {
  [ ! -d "$work/$1" ] || return 0
  mkdir "$work/$1"
  (cd "$work/$1" && spin -a "$models/$1.pml" &&
    gcc "${options[@]}" -w -DSAFETY -DNOREDUCE -DMEMLIM=3900 -o pan pan.c) ||
    die "cannot compile tests/models/$1.pml" "./dev test model installs Spin"
}

# search MODEL MIN_IN_SYNC CHANGES ENTRIES LOSSES [PLANTED_ERROR...]: sets `verdict` to safe, unsafe or incomplete.
search() {
  local model=$1 name bit start=$SECONDS
  export MIN_IN_SYNC=$2 CHANGES=$3 ENTRIES=$4 LOSSES=$5 ERRORS=0
  for name in "${@:6}"; do
    bit=$(awk -v name="$name" '$1 == "#define" && $2 == name { print $3 }' "$models/$model.pml")
    [[ $bit =~ ^[0-9]+$ ]] || die "tests/models/$model.pml has no planted error '$name'"
    ERRORS=$((ERRORS | 1 << bit))
  done
  compile "$model"
  verdict=incomplete
  if (cd "$work/$model" && nice ./pan -n -E -m100000 -w$hash_bits) >"$work/log" 2>&1; then
    if grep -q '^pan:1: assertion violated' "$work/log" && ! grep -q 'invalid array index' "$work/log"; then
      verdict=unsafe
    elif grep -q 'errors: 0$' "$work/log" && ! grep -qE 'not completed|depth too small' "$work/log"; then
      verdict=safe
    fi
  fi
  printf '%-60s %-10s %9s states %4d s\n' "$*" "$verdict" "$(awk '/states, stored/ { print $1 }' "$work/log")" \
    $((SECONDS - start))
}

# expect VERDICT SEARCH_ARGUMENT...: runs a search. If the verdict differs, explains it and sets `failed`.
expect() {
  search "${@:2}"
  [ "$verdict" != "$1" ] || return 0
  failed=1
  case $verdict in
    safe) say 'the planted error was not found' ;;
    unsafe) (cd "$work/$2" && ./pan -S -r "$2.pml.trail") | grep -E '^(the|node|etcd|time|pan:1)' | cut -c 1-120 ;;
    incomplete) cat "$work/log" ;;
  esac
}

check_small_bounds() {
  expect safe replication 2 1 2 1
  expect safe replication 2 2 1 1
  expect safe replication 1 1 2 0
  expect safe replication 1 2 1 0
  expect unsafe replication 2 0 1 0 ACK_BEFORE_SYNC
  expect unsafe replication 2 1 2 0 IGNORE_EPOCHS
  expect unsafe replication 2 1 1 1 WIPED_MAY_LEAD
  expect unsafe replication 2 1 2 1 NO_LOG_COMPARISON
  expect unsafe replication 2 1 1 0 JOIN_TIMES_OUT
  expect unsafe replication 2 2 2 0 JOIN_AT_COMMIT_INDEX
  expect unsafe replication 2 1 2 1 KEEP_OLD_ACKS
  expect unsafe replication 2 1 2 1 INHERIT_AFTER_START
  expect unsafe replication 2 0 1 1 RESTARTED_TAKES_OVER
  expect unsafe replication 2 1 0 1 SURVIVOR_DROPS_OTHERS
  expect unsafe replication 2 1 1 1 IGNORE_POSITION
  expect unsafe replication 2 1 1 1 LEAD_AFTER_SHUTDOWN
  expect unsafe replication 2 2 1 1 KEEP_POSITION
  # Sessions mask SEND_BEFORE_SYNC, so it is planted together with an error that is harmless without a disk loss.
  expect safe replication 2 1 2 0 KEEP_OLD_ACKS
  expect unsafe replication 2 1 2 0 KEEP_OLD_ACKS SEND_BEFORE_SYNC
  # The read of etcd after a restart masks SEND_WITHOUT_NONCE. NO_SURVIVORS removes that read, and is safe alone.
  expect safe replication 2 1 2 1 NO_SURVIVORS
  expect unsafe replication 2 1 2 1 NO_SURVIVORS SEND_WITHOUT_NONCE

  expect safe lease 2 2 0 0
  expect safe lease 1 2 0 0
  local name
  for name in FOLLOWER_DOES_NOT_WAIT WINNER_DOES_NOT_WAIT WAIT_FOR_LAST_LEADER JOINER_NOT_IN_LEASE EARLY_REMOVAL \
    SURVIVOR_DROPS_OTHERS; do
    expect unsafe lease 2 2 0 0 "$name"
  done
}

check_large_bounds() {
  hash_bits=26
  # The largest search does not fit into memory, so compile again to store only a hash of each state.
  options=(-O2 -DHC4)
  rm -r "$work/replication" "$work/lease"
  # The read of etcd after a restart also masks RESUME_WITH_ANYONE and LEAD_AFTER_GRANT.
  expect safe replication 2 3 2 1 NO_SURVIVORS
  expect unsafe replication 2 2 2 1 NO_SURVIVORS RESUME_WITH_ANYONE
  expect unsafe replication 2 3 2 1 NO_SURVIVORS LEAD_AFTER_GRANT
  expect unsafe replication 2 2 2 1 POSITION_AT_COMMIT
  expect unsafe replication 2 3 2 1 ANSWER_BEFORE_READ
  expect safe replication 2 3 2 1
  expect safe replication 2 1 3 1
  expect safe replication 2 1 2 2
  expect safe replication 1 2 2 0
  expect safe lease 2 4 0 0
  expect safe lease 1 4 0 0
}

case ${1:-} in
  '') check_small_bounds ;;
  --soak)
    check_small_bounds
    check_large_bounds
    ;;
  replication | lease)
    [[ "${*:2:4}" =~ ^[12]\ [0-9]\ [0-5]\ [0-9]$ ]] ||
      usage_error 'check_model: MIN_IN_SYNC must be 1 or 2, CHANGES and LOSSES 0 to 9, and ENTRIES 0 to 5'
    hash_bits=25
    expect safe "$@"
    ;;
  -h | --help) usage ;;
  *) usage_error "check_model: unknown argument '$1'" ;;
esac
exit "$failed"
