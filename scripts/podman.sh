# Functions that build container images, for scripts/release.sh and the tests in tests/deploy. Source this file from the
# repository root, after scripts/lib.sh. The caller removes the directory $work.
#
# They use podman, as root, without a registry: the base image is made with debootstrap under the name that the
# Dockerfile's FROM uses.
# shellcheck shell=bash

readonly base_image=docker.io/library/debian:bookworm-slim
work=$(mktemp -d)

fail() { printf 'FAILED: %s\n' "$*" >&2; exit 1; }

# quietly COMMAND...: runs the command, and prints its output only if it fails.
quietly() { "$@" >"$work/quiet.log" 2>&1 || { tail -n 40 "$work/quiet.log" >&2; fail "$*"; }; }

# Installs podman and creates the base image, if they are missing.
prepare_podman() {
  [ "$(id -u)" -eq 0 ] || fail "this command runs containers as root; run it with sudo"
  # These settings let podman run on hosts without systemd or journald.
  if [ -z "${CONTAINERS_CONF:-}" ]; then
    cat >"$work/containers.conf" <<'CONF'
[containers]
default_ulimits = ["nofile=1024:1024", "nproc=1000:1000"]
log_driver = "k8s-file"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
CONF
    export CONTAINERS_CONF=$work/containers.conf
  fi

  local program packages=()
  for program in podman podman-compose runc debootstrap iptables; do
    command -v "$program" >/dev/null || packages+=("$program")
  done
  for program in netavark aardvark-dns; do
    [ -x "/usr/lib/podman/$program" ] || packages+=("$program")
  done
  if [ ${#packages[@]} -gt 0 ]; then
    say "installing ${packages[*]}"
    apt-get update -q >/dev/null 2>&1 || true
    DEBIAN_FRONTEND=noninteractive quietly apt-get install -y -q --no-install-recommends "${packages[@]}"
  fi

  podman image exists "$base_image" && return
  say "creating the base image with debootstrap"
  quietly debootstrap --variant=minbase bookworm "$work/base"
  rm -f "$work"/base/{etc/{hostname,resolv.conf},var/cache/apt/archives/*.deb,var/log/bootstrap.log}
  tar -C "$work/base" -c . | podman import - "$base_image" >/dev/null
  rm -rf "$work/base"
}

# Builds with the host's APT download settings, which stay out of the image. Only Docker's format keeps
# the health check.
podman_build() {
  apt-config dump | grep '^Acquire::' | grep -v 'Languages\|GzipIndexes' >"$work/apt.conf" || true
  quietly podman build --isolation=chroot --network=host --format docker \
    --volume "$work/apt.conf:/etc/apt/apt.conf.d/90host:ro" "$@"
}

# assemble_image DIRECTORY OPTION...: builds deploy/Dockerfile with the programs in DIRECTORY, which replace the
# stage that compiles them. Passes the options to `podman build`.
assemble_image() {
  install -D -t "$work/stage/out" --strip "$1"/{segue,segue-node,segue-router,segue-server}
  copy_licenses "$work/stage/licenses"
  podman_build --build-context "build=$work/stage" "${@:2}" -f deploy/Dockerfile .
}
