#!/usr/bin/env bash
# Packages compiled programs and prints the package's path: deploy/debian/build.sh BIN_DIR OUTPUT_DIR
# Called by `./dev package`.
set -euo pipefail
umask 022
bin=$(realpath "$1")
output=$(realpath "$2")
cd "$(dirname "$0")/../.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
root=$stage/debian/segue

copy_licenses "$root/usr/share/doc/segue/licenses"
cd deploy/debian
install -D -t "$root/usr/bin" --strip "$bin"/segue{,-node,-router,-server}
../../scripts/manuals.sh "$bin" "$root/usr/share"
install -D -t "$root/etc/segue" -m 644 cluster.yaml
install -D -t "$root/lib/systemd/system" -m 644 segue.target
for role in node router; do
  sed "s/@ROLE@/$role/g" segue@.service.in >"$root/lib/systemd/system/segue-$role@.service"
done
sed 's/@ROLE@/server/g; s/ --id %i//; s/ %i//' segue@.service.in >"$root/lib/systemd/system/segue-server.service"
install -D -m 644 ../../LICENSE "$root/usr/share/doc/segue/copyright"
install -D -t "$root/usr/share/doc/segue" -m 644 ../cluster.example.yaml
install -D -t "$root/DEBIAN" postinst prerm postrm
echo /etc/segue/cluster.yaml >"$root/DEBIAN/conffiles"

# The dpkg tools expect the layout of a source package.
cp control "$stage/debian"
cd "$stage"
version=${SEGUE_PACKAGE_VERSION:-$("$bin/segue-node" --version | cut -d ' ' -f 2)}
printf 'segue (%s) unstable; urgency=medium\n\n  * See CHANGELOG.md.\n\n -- %s  %s\n' \
  "$version" "$(sed -n 's/^Maintainer: //p' debian/control)" "$(date -R)" >debian/changelog
dpkg-shlibdeps "$root"/usr/bin/*
dpkg-gencontrol -P"$root"
package=$output/segue_${version}_$(dpkg --print-architecture).deb
dpkg-deb --root-owner-group -Zzstd --build "$root" "$package" >/dev/null
echo "$package"
