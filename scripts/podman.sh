# Functions that build container images, for scripts/release.sh and the tests in tests/deploy. Source this file from the
# repository root, after scripts/lib.sh. The caller removes the directory $work.
#
# They use podman, as root, without a registry: the base image is made with debootstrap under the name that the
# Dockerfile's FROM uses.
# shellcheck shell=bash

# shellcheck source=scripts/bundle.sh
. scripts/bundle.sh

work=$(mktemp -d)

fail() { printf 'FAILED: %s\n' "$*" >&2; exit 1; }

# quietly COMMAND...: runs the command, and prints its output only if it fails.
quietly() { "$@" >"$work/quiet.log" 2>&1 || { tail -n 40 "$work/quiet.log" >&2; fail "$*"; }; }

# Installs podman and creates the base image of deploy/Dockerfile, if they are missing.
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
  scripts/deps.sh --quiet containers
  prepare_base_image trixie
}

# base_image RELEASE: prints the name of the image of a Debian release, such as trixie.
base_image() { echo "docker.io/library/debian:$1-slim"; }

# prepare_base_image RELEASE: creates that image, if it is missing.
prepare_base_image() {
  podman image exists "$(base_image "$1")" && return
  say "creating the base image of $1 with debootstrap"
  quietly debootstrap --variant=minbase "$1" "$work/base"
  rm -f "$work"/base/{etc/{hostname,resolv.conf},var/cache/apt/archives/*.deb,var/log/bootstrap.log}
  tar -C "$work/base" -c . | podman import - "$(base_image "$1")" >/dev/null
  rm -rf "$work/base"
}

# Builds with the host's APT download settings, and gives micromamba the host's certificate authorities. Both stay out of
# the image. Only Docker's format keeps the health check.
podman_build() {
  apt-config dump | grep '^Acquire::' | grep -v 'Languages\|GzipIndexes' >"$work/apt.conf" || true
  echo 'ssl_verify: /run/host-ca.crt' >"$work/condarc"
  quietly podman build --isolation=chroot --network=host --format docker \
    --volume /etc/ssl/certs/ca-certificates.crt:/run/host-ca.crt:ro --volume "$work/condarc:/etc/conda/condarc:ro" \
    --volume "$work/apt.conf:/etc/apt/apt.conf.d/90host:ro" "$@"
}

# assemble_image DIRECTORY OPTION...: builds deploy/Dockerfile with the programs in DIRECTORY, which replace the
# stage that compiles them. Passes the options to `podman build`.
assemble_image() {
  stage_image "$1" "$work/stage/out"
  podman_build --build-context "build=$work/stage" "${@:2}" -f deploy/Dockerfile .
}
