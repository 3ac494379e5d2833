#!/usr/bin/env bash
# Checks that the simulator finds each bug in tests/simulation/planted/. The bugs are applied to a
# copy of the sources in build/planted. With --check, only verifies that the patches still apply.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

[[ $* =~ ^(--check)?$ ]] || die "unknown arguments: $*" "the only option is --check"
bugs=("$PWD"/tests/simulation/planted/*.patch)
for bug in "${bugs[@]}"; do
  git apply --check "$bug" || die "$bug no longer applies" 'plant the same bug in the current code'
done
[ "${1:-}" != --check ] || exit 0

rm -rf build/planted
git init --quiet build/planted
git ls-files -z --cached --others --exclude-standard | xargs -0 cp --parents -t build/planted
cd build/planted

for bug in "${bugs[@]}"; do
  name=$(basename "$bug" .patch)
  expected=$(sed -n 's/^Expected failure: //p' "$bug")
  tests=$(sed -n 's/^Tests: //p' "$bug")
  git apply "$bug"
  build release segue_simulation_tests
  build/release/bin/segue_simulation_tests --gtest_filter="${tests:-Seeds/*}" >"$name.log" 2>&1 || true
  found=$(grep -m 1 "^seed .* failed: $expected" "$name.log") ||
    die "the simulator did not report '$expected' for $name" "its output is in $PWD/$name.log"
  say "found $name: $found"
  git apply --reverse "$bug"
done
