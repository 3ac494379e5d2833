# Functions shared by the deployment tests. Source this file from the repository root.
# shellcheck shell=bash

# shellcheck source=scripts/lib.sh
. scripts/lib.sh
# shellcheck source=scripts/podman.sh
. scripts/podman.sh

# Set SEGUE_TEST_IMAGE to test an existing image instead of building one.
readonly image=${SEGUE_TEST_IMAGE:-localhost/segue:latest}
amqp=()

# eventually COMMAND...: repeats the command until it succeeds, for up to five minutes.
eventually() {
  local deadline=$((SECONDS + 300)) tenths=1
  until "$@" >"$work/attempt.log" 2>&1; do
    [ $SECONDS -lt $deadline ] || { cat "$work/attempt.log" >&2; fail "timed out waiting for: $*"; }
    sleep "$((tenths / 10)).$((tenths % 10))"
    tenths=$((tenths < 16 ? tenths * 2 : tenths))
  done
}

# expect_output PATTERN COMMAND...: requires the command to succeed and print PATTERN.
expect_output() {
  quietly "${@:2}"
  grep -q -- "$1" "$work/quiet.log" || { cat "$work/quiet.log" >&2; fail "expected '$1' from: ${*:2}"; }
}

# expect_refusal PATTERN COMMAND...: requires the command to fail and print PATTERN.
expect_refusal() {
  if "${@:2}" </dev/null >"$work/refusal.txt" 2>&1 || ! grep -q -- "$1" "$work/refusal.txt"; then
    cat "$work/refusal.txt" >&2
    fail "expected '$1' from: ${*:2}"
  fi
}

# block PAGE HEADING N: prints the Nth block of shell commands under a heading.
block() {
  awk -v heading="$2" -v wanted="$3" '
    /^#+ / && !inside { here = (substr($0, index($0, " ") + 1) == heading) }
    /^```/ { inside = !inside; shown = inside && here && $0 == "```sh" && ++count == wanted; next }
    shown { print; found = 1 }
    END { exit !found }' "$1" || fail "$1 has no block $3 under \"$2\""
}

# expect_amqp_round_trip PREFIX...: sends a message through a new queue with the programs of amqp-tools.
# They are run with the command PREFIX, and get the options in the array `amqp`.
expect_amqp_round_trip() {
  quietly "$@" amqp-declare-queue "${amqp[@]}" --queue over-amqp --durable
  quietly "$@" amqp-publish "${amqp[@]}" --routing-key over-amqp --body sent-over-amqp
  expect_output sent-over-amqp "$@" amqp-get "${amqp[@]}" --queue over-amqp
  quietly "$@" amqp-delete-queue "${amqp[@]}" --queue over-amqp
}

# expect_messages_survive_kill IMAGE: publishes to the image's segue-server, kills it, restarts it, and compares the
# messages. The image needs no shell.
expect_messages_survive_kill() (
  say "checking that confirmed messages survive kill -9"
  broker=$(podman run --detach --network none "$1" segue-server)
  trap '[ $? -eq 0 ] || podman logs --tail 20 "$broker" >&2; podman rm --force --time 0 "$broker" >/dev/null' EXIT
  seq 1000 >"$work/sent"
  quietly podman exec "$broker" segue queue declare orders --timeout 60s
  quietly podman exec -i "$broker" segue publish --queue orders --lines --confirm <"$work/sent"
  quietly podman kill --signal KILL "$broker"
  [ "$(podman wait "$broker")" = 137 ] || fail "the broker was not killed"
  quietly podman start "$broker"
  timeout 120 podman exec "$broker" segue consume orders --count 1000 --timeout 60s </dev/null | cmp - "$work/sent" ||
    fail "the messages differ after the restart"
)

# require_conda_programs NAME PROGRAMS PACKAGE...: installs the packages from conda-forge in build/NAME, unless all
# of the space-separated PROGRAMS are on PATH.
require_conda_programs() {
  local wanted
  read -ra wanted <<<"$2"
  PATH=$PWD/build/$1/bin:$PATH
  type -P "${wanted[@]}" >/dev/null && return
  command -v micromamba >/dev/null ||
    fail "this test needs $2. Put them on PATH, or install micromamba so that the test can install them"
  say "installing ${*:3} in build/$1"
  quietly micromamba create --yes --prefix "$PWD/build/$1" --channel conda-forge "${@:3}"
}

# Creates the image from which deploy/Dockerfile takes micromamba, if it is missing.
prepare_micromamba_image() {
  local name=docker.io/mambaorg/micromamba:2
  podman image exists $name && return
  command -v micromamba >/dev/null || fail "building the image needs micromamba on PATH, or the image $name"
  install -D -t "$work/micromamba/bin" "$(command -v micromamba)"
  tar -C "$work/micromamba" -c . | podman import - $name >/dev/null
}

# Builds deploy/Dockerfile as $image, with the host's compiler cache.
build_image() {
  [ -z "${SEGUE_TEST_IMAGE:-}" ] || return 0
  say "building the image"
  prepare_micromamba_image
  local directory cache=()
  if command -v ccache >/dev/null; then
    directory=$(ccache --get-config cache_dir)
    mkdir -p "$directory"
    cache=(--volume "$directory:/ccache")
    [ -z "${LANG:-}" ] || cache+=(--build-arg "LANG=$LANG")
  fi
  podman_build "${cache[@]}" -t "$image" -f deploy/Dockerfile .
}

# apt_install PACKAGE...: prints a Dockerfile instruction for derive_image.
apt_install() { echo "RUN apt-get update && apt-get install -y --no-install-recommends $*"; }

# dependencies DIRECTORY: prints the Debian packages that Segue's packages in the directory depend on.
dependencies() {
  for package in "$1"/segue*.deb; do dpkg-deb --field "$package" Depends; done |
    sed 's/segue-cli ([^)]*), //' | paste -sd ,
}

# derive_image NAME INSTRUCTION...: builds an image from Debian and some Dockerfile instructions. SEGUE_TEST_DEBIAN
# selects the release, bookworm or trixie. The default is this machine's.
derive_image() {
  local release=trixie
  if is_debian_12; then release=bookworm; fi
  release=${SEGUE_TEST_DEBIAN:-$release}
  prepare_base_image "$release"
  mkdir -p "$work/context"
  printf '%s\n' "FROM $(base_image "$release")" "${@:2}" >"$work/context/Dockerfile"
  podman_build -t "$1" "$work/context"
}
