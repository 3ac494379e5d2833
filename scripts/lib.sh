# Functions shared by the scripts behind ./dev. Source this file from the repository root.
# shellcheck shell=bash

# macOS has no nproc, and must get as far as the advice in deps.sh.
jobs=${SEGUE_JOBS:-$(nproc 2>/dev/null || echo 1)}
# Each version formats some code differently. Debian 12, Debian 13 and Ubuntu 24.04 all have this one.
# shellcheck disable=SC2034  # other scripts use it
clang_format=clang-format-19
# The oldest supported versions of the tools that do not come from Debian.
# shellcheck disable=SC2034  # other scripts use them
gcc_version=16 cmake_version=4.4 node_version=26

# Git distrusts a checkout of another user, as in a container. Whoever runs these scripts already trusts this one.
if [ ! -O . ] && [ -z "${GIT_CONFIG_COUNT:-}" ]; then
  GIT_CONFIG_VALUE_0=$(pwd -P)
  export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=safe.directory GIT_CONFIG_VALUE_0
fi

is_debian_12() { grep -qs '^12\.' /etc/debian_version; }

say() { printf '==> %s\n' "$*" >&2; }

# die MESSAGE [HINT]: prints an error and exits with code 1.
die() {
  printf 'dev: %s\n' "$1" >&2
  [ $# -gt 1 ] && printf '     %s\n' "$2" >&2
  exit 1
}

# usage_error MESSAGE: prints the message and the calling script's usage(), and exits with code 64.
usage_error() {
  printf 'dev: %s\n\n' "$1" >&2
  usage >&2
  exit 64
}

# Lists all tracked and new C++ files, separated by NUL.
cpp_files() { git ls-files -z --cached --others --exclude-standard -- '*.cc' '*.h'; }

shell_files() {
  printf '%s\0' dev .ci/run deploy/debian/{preinst,postinst,prerm,postrm}
  git ls-files -z --cached --others --exclude-standard -- '*.sh'
}

# Under sudo, makes the calling user the owner of build/ again, because their next build would otherwise fail. Skips
# hard links, which lead into root's package cache.
restore_build_owner() {
  [[ -n ${SUDO_UID:-} && $EUID -eq 0 && -d build ]] || return 0
  find build -user root \( -type d -o -links 1 \) -exec chown --no-dereference "$SUDO_UID:${SUDO_GID:-}" {} +
}

# show_progress LABEL PATTERN: copies its input, except the lines that match PATTERN. Every 15 seconds, prints the time
# so far and the latest count, which is the first group in PATTERN.
show_progress() {
  local start=$SECONDS reported=$SECONDS count=0 line='' part status
  while true; do
    status=0
    IFS= read -r -t 15 part || status=$?
    line+=$part # a timeout can interrupt a line
    if [ $status -eq 1 ]; then
      printf '%s' "$line"
      return
    elif [ $status -eq 0 ]; then
      if [[ $line =~ $2 ]]; then count=${BASH_REMATCH[1]:-$count}; else printf '%s\n' "$line"; fi
      line=''
    fi
    if [ $((SECONDS - reported)) -ge 15 ]; then
      reported=$SECONDS
      say "$1: $count done after $(((SECONDS - start) / 60)) min $(((SECONDS - start) % 60)) s"
    fi
  done
}

# run_ninja PRESET [ARGUMENT...]: prints the progress and the compilers' messages, and writes the full output to
# build/<preset>/build.log.
run_ninja() {
  local log=build/$1/build.log
  NINJA_STATUS='[%f/%t] ' ninja -C "build/$1" -j "$jobs" "${@:2}" 2>&1 | tee "$log" |
    show_progress "building $1" '^\[([0-9/]+)\] |^ninja: (Entering|no work)|^-- ' >&2
  [ "${PIPESTATUS[0]}" -ne 0 ] || return 0
  printf 'dev: build of %s failed; the full log is %s\n' "$1" "$log" >&2
  return 1
}

# build PRESET [TARGET...]: configures and builds while holding the build directory's lock. Compilers
# inherit the lock, so it is released only when the last one exits.
build() {
  local preset=$1 lock status=0
  is_preset "$preset" || die "unknown preset '$preset'" "CMakePresets.json lists the presets"
  mkdir -p "build/$preset"
  exec {lock}>"build/$preset/dev.lock"
  if ! flock --nonblock "$lock"; then
    say "another ./dev is building $preset in this tree; waiting for it"
    flock "$lock"
  fi
  build_locked "$@" || status=$?
  exec {lock}>&-
  return "$status"
}

# build_with_peer_load TARGET...: builds the load driver of the benchmarks, and the targets, with the preset "release".
build_with_peer_load() {
  scripts/deps.sh --quiet peers
  build release peer_load "$@"
}

is_preset() { grep -qF "\"name\": \"$1\", \"inherits\"" CMakePresets.json; }

build_locked() {
  local preset=$1
  shift
  local dir=build/$preset options=()
  # The build directory remembers the option, because each change of it compiles everything again.
  if [ -n "${SEGUE_WERROR:-}" ] && ! grep -qsx "SEGUE_WERROR:BOOL=$SEGUE_WERROR" "$dir/CMakeCache.txt"; then
    options=("-DSEGUE_WERROR=$SEGUE_WERROR")
    [ ! -e "$dir/build.ninja" ] || say "SEGUE_WERROR changes to $SEGUE_WERROR, so all of $preset is compiled again"
  fi
  if [ ${#options[@]} -gt 0 ] || [ ! -e "$dir/build.ninja" ] || [ CMakePresets.json -nt "$dir/build.ninja" ]; then
    say "configuring $preset"
    if ! cmake --preset "$preset" "${options[@]}" >"$dir/configure.log" 2>&1; then
      cat "$dir/configure.log" >&2
      return 1
    fi
    touch "$dir/build.ninja"
  fi
  run_ninja "$preset" "$@"
}
