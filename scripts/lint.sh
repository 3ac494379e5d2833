#!/usr/bin/env bash
# Runs the static checks. See usage() below.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

usage() {
  cat <<'END'
Usage: ./dev lint [--style-only] [FILE...]

Checks formatting (clang-format), include layering, conditional operators, links and shell scripts
(shellcheck). Unless --style-only is given, also runs clang-tidy on each FILE, or on every .cc file
outside tests/.
END
}

# Files that cannot share a translation unit with the rest of their folder.
standalone='/examples/|^tests/bench/[^/]*$|_avx2|/borrowed_socket'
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

scripts/deps.sh --quiet style
git rev-parse --git-dir >/dev/null ||
  die "the style check needs a Git clone to list the files" "to run only the tests, use ./dev test release"
failed=0

cpp_files | xargs -0 -r -P "$jobs" -n 50 "$clang_format" --dry-run --Werror || {
  say "some files are not formatted; run ./dev fmt"
  failed=1
}
shell_files | xargs -0 shellcheck -x || failed=1
scripts/check_layers.sh || failed=1
cpp_files | xargs -0 -r scripts/check_statements.py || failed=1
scripts/check_links.py || failed=1

if ! $style_only; then
  scripts/deps.sh --quiet build clang
  build release segue_proto
  if [ ${#files[@]} -eq 0 ]; then
    # Check each folder as one translation unit, so that library headers are parsed only once. Clang's
    # static analyzer follows included .cc files only if the file name contains "UnifiedSource".
    for folder in storage node common router server client cli tests/bench/matrix; do
      files+=("build/release/UnifiedSource-${folder##*/}.cc")
      git ls-files -- "$folder/*.cc" | grep -Ev "$standalone" |
        sed 's|.*|#include "&"  // NOLINT(bugprone-suspicious-include)|' >"${files[-1]}"
    done
    mapfile -t -O ${#files[@]} files < <(git ls-files -- '*.cc' | grep -E "$standalone" | grep -v _test)
  fi
  say "clang-tidy over ${#files[@]} files"
  printf '%s\0' "${files[@]}" |
    xargs -0 -P "$jobs" -I{} clang-tidy --quiet {} -- -std=c++20 -I. -I{common,storage,client}/include \
      -isystem build/release/common/proto -DSEGUE_VERSION='"0"' \
      -march=native -Xclang -analyzer-config -Xclang mode=shallow,max-nodes=10000 || failed=1
fi
exit "$failed"
