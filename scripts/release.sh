#!/usr/bin/env bash
# Builds the files of a release in build/dist. Publishes nothing. See CONTRIBUTING.md.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh
# shellcheck source=scripts/podman.sh
. scripts/podman.sh
trap 'rm -rf "$work"' EXIT
umask 022

readonly bin=build/optimized/bin dist=$PWD/build/dist
readonly programs=(segue segue-node segue-router segue-server)
# shellcheck disable=SC2016  # these are fields of dpkg-query
readonly package_fields='${Package} ${Version} ${Architecture}\n'

# archive FILE DIRECTORY: packs a directory of $work, without this machine's owners and times.
archive() {
  tar --create --auto-compress --file "$dist/$1" --directory "$work" --sort=name --owner=0 --group=0 \
    --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" "$2"
}

# Separates the debug symbols, under the build ids by which a debugger finds them.
split_programs() {
  local program id
  for program in "${programs[@]}"; do
    id=$(readelf --notes "$bin/$program" | sed -n 's/.*Build ID: //p')
    mkdir -p "$work/.build-id/${id:0:2}"
    objcopy --only-keep-debug "$bin/$program" "$work/.build-id/${id:0:2}/${id:2}.debug"
    install -D -t "$work/stripped/out" --strip "$bin/$program"
  done
  archive "$name-debug.tar.xz" .build-id
}

# Bundles every library except the C library, with its license.
make_tarball() {
  local root=$work/$name library package bundled
  install -D -t "$root/bin" "$work/stripped/out"/*
  install -D -t "$root" -m 644 LICENSE deploy/cluster.example.yaml
  scripts/manuals.sh $bin "$root/share"
  scripts/documents.py "$root/share/doc/segue"
  printf '%s\n' "${compiled_in[@]}" >"$work/bundled"
  ldd "$root"/bin/* | awk '$2 == "=>" { print $3 }' | sort -u | while read -r library; do
    # dpkg knows the file under either /lib or /usr/lib.
    package=$(dpkg-query --search "*$(realpath "$library" | sed 's|^/usr||')" | sed -n '1s/:.*//p')
    [ "$package" != libc6 ] || continue
    install -D -t "$root/lib" -m 644 "$library"
    echo "$package" >>"$work/bundled"
  done
  mapfile -t bundled <"$work/bundled"
  copy_licenses "$root/share/licenses" "${bundled[@]}"
  # The packages' files refer to these texts.
  cp -r /usr/share/common-licenses "$root/share/licenses"
  # Unlike RUNPATH, RPATH also applies to the libraries' own dependencies.
  # shellcheck disable=SC2016  # the dynamic linker expands this
  patchelf --force-rpath --set-rpath '$ORIGIN/../lib' "$root"/bin/*
  archive "$name.tar.gz" "$name"
}

make_image() {
  assemble_image $bin --label "org.opencontainers.image.version=$version" \
    --label "org.opencontainers.image.revision=$commit" -t "localhost/segue:$version"
  # Docker shows this name as just "segue".
  podman tag "localhost/segue:$version" "docker.io/library/segue:$version"
  quietly podman save --output "$dist/$name-image.tar" "docker.io/library/segue:$version"
  gzip -n "$dist/$name-image.tar"
  podman untag "localhost/segue:$version" "docker.io/library/segue:$version"
}

make_chart() {
  cp -r deploy/helm/segue "$work/segue"
  sed -i -E "s/^(version|appVersion): .*/\1: $version/" "$work/segue/Chart.yaml"
  archive "segue-$version.tgz" segue
}

make_bill_of_materials() {
  sort -u "$work/bundled" | xargs dpkg-query --show --showformat "$package_fields" >"$work/tarball.list"
  dpkg-query --show --showformat "$package_fields" "${compiled_in[@]}" >"$work/programs.list"
  podman run --rm --network none "localhost/segue:$version" dpkg-query --show --showformat "$package_fields" \
    >"$work/image.list"
  scripts/bill_of_materials.py "$version" "$commit" programs="$work/programs.list" tarball="$work/tarball.list" \
    image="$work/image.list" >"$dist/$name.cdx.json"
}

[ -z "$(git status --porcelain)" ] || die "the checkout has uncommitted changes" "commit or stash them first"
scripts/deps.sh --quiet build package release
prepare_podman
build release segue_client segue_embedded_queue
scripts/optimize.sh
version=$($bin/segue --version | cut -d ' ' -f 2)
commit=$(git rev-parse HEAD)
name=segue-$version-linux-$(dpkg --print-architecture)
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH XZ_DEFAULTS=--threads=0

rm -rf "$dist"
mkdir -p "$dist"
for step in split_programs make_tarball make_image make_chart make_bill_of_materials; do
  say "${step//_/ }"
  $step
done
say "make the Debian packages and the wheel"
deploy/debian/build.sh $bin "$dist" >/dev/null
deploy/debian/build-dev.sh build/release "$dist" >/dev/null
quietly /usr/bin/python3 -B -m pip wheel --no-deps --no-index --no-build-isolation --wheel-dir "$dist" client/python
(cd "$dist" && sha256sum -- * >"$work/SHA256SUMS" && mv "$work/SHA256SUMS" . && du -h -- *)
