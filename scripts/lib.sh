# Functions shared by the scripts behind ./dev. Source this file from the repository root.
# shellcheck shell=bash

jobs=${SEGUE_JOBS:-$(nproc)}
# Each version formats some code differently. Debian 12, Debian 13 and Ubuntu 24.04 all have this one.
# shellcheck disable=SC2034  # other scripts use it
clang_format=clang-format-19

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

# These packages are compiled into the programs, so the dynamic linker does not list them.
compiled_in=(cppzmq-dev libboost1.81-dev libcli11-dev libcpp-jwt-dev libjs-chart.js nlohmann-json3-dev)

# copy_licenses DIRECTORY [PACKAGE...]: copies the licenses of Segue, of the compiled-in packages and of each PACKAGE.
copy_licenses() {
  local package
  install -D -m 644 LICENSE "$1/segue"
  for package in "${compiled_in[@]}" "${@:2}"; do
    install -m 644 "/usr/share/doc/$package/copyright" "$1/$package" || return
  done
}

# Runs ninja. Without a terminal, prints only a progress line every 20 seconds and any errors, and
# writes the full output to build/<preset>/build.log.
run_ninja() {
  local preset=$1
  shift
  local dir=build/$preset log=build/$preset/build.log
  if [ -t 1 ]; then
    NINJA_STATUS="[$preset %f/%t %es] " ninja -C "$dir" -j "$jobs" "$@"
    return
  fi
  NINJA_STATUS='[%f/%t] ' ninja -C "$dir" -j "$jobs" "$@" >"$log" 2>&1 &
  local ninja=$! waited=0 status=0
  while kill -0 "$ninja" 2>/dev/null; do
    sleep 1
    waited=$((waited + 1))
    if [ $((waited % 20)) -eq 0 ]; then
      say "building $preset: $(grep -ao '^\[[0-9/]*\]' "$log" | tail -n 1)"
    fi
  done
  wait "$ninja" || status=$?
  if [ "$status" -ne 0 ]; then
    # -a is needed because compiler messages can quote binary data.
    grep -av '^\[[0-9/]*\]' "$log" | tail -n 200 >&2
    printf 'dev: build of %s failed; the full log is %s\n' "$preset" "$log" >&2
  fi
  return "$status"
}

# build PRESET [TARGET...]: configures and builds while holding the build directory's lock. Compilers
# inherit the lock, so it is released only when the last one exits.
build() {
  local preset=$1 lock status=0
  is_preset "$preset" || die "unknown preset '$preset'" "one of: release quick debug separate asan asan-smoke tsan"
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
  # CMake must run again if it last ran before the client libraries were installed.
  grep -qs peer_load build/release/build.ninja || touch tests/bench/CMakeLists.txt
  build release peer_load "$@"
}

is_preset() { grep -qF "\"name\": \"$1\", \"inherits\"" CMakePresets.json; }

build_locked() {
  local preset=$1
  shift
  local dir=build/$preset
  if [ ! -e "$dir/build.ninja" ] || [ CMakePresets.json -nt "$dir/build.ninja" ]; then
    say "configuring $preset"
    if ! cmake --preset "$preset" >"$dir/configure.log" 2>&1; then
      cat "$dir/configure.log" >&2
      return 1
    fi
    touch "$dir/build.ninja"
  fi
  run_ninja "$preset" "$@"
}
