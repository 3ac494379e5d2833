#!/usr/bin/env bash
# Runs the static checks. See usage() below.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

usage() {
  cat <<'END'
Usage: ./dev lint [--style-only] [FILE...]

Checks formatting (clang-format), include layering and shell scripts (shellcheck). Unless --style-only
is given, also runs clang-tidy on each FILE, or on every .cc file outside tests/.
END
}

style_only=false
files=()
for word in "$@"; do
  case $word in
    --style-only) style_only=true ;;
    -h | --help)
      usage
      exit 0
      ;;
    -*) usage_error "lint: unknown option '$word'" ;;
    *) files+=("$word") ;;
  esac
done
for file in "${files[@]}"; do
  [ -f "$file" ] || usage_error "lint: no such file: '$file'"
done

scripts/deps.sh --quiet test
failed=0

cpp_files | xargs -0 -r -P "$jobs" -n 50 clang-format --dry-run --Werror || {
  say "some files are not formatted; run ./dev fmt"
  failed=1
}
shell_files | xargs -0 shellcheck -x || failed=1
scripts/check_layers.sh || failed=1

if ! $style_only; then
  scripts/deps.sh --quiet build
  build separate segue_proto
  if [ ${#files[@]} -eq 0 ]; then
    mapfile -t files < <(git ls-files -- '*.cc' ':!tests/*')
  fi
  say "clang-tidy over ${#files[@]} files"
  printf '%s\0' "${files[@]}" |
    xargs -0 -P "$jobs" -n 1 clang-tidy --quiet -p build/separate || failed=1
fi
exit "$failed"
