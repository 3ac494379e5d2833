#!/usr/bin/env bash
# Packages compiled programs and prints the paths of segue-cli and segue: deploy/debian/build.sh BIN_DIR OUTPUT_DIR
# Called by `./dev package`.
set -euo pipefail
bin=$(realpath "$1")
output=$(realpath "$2")
cd "$(dirname "$0")/../.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh
# shellcheck source=deploy/debian/lib.sh
. deploy/debian/lib.sh
root=$stage/debian/segue
cli=$stage/debian/segue-cli
# The messages of the segue command refer to these documents.
documents=$cli/usr/share/doc/segue

copy_licenses "$documents/licenses"
scripts/documents.py "$documents"
cd deploy/debian
install -D -t "$cli/usr/bin" --strip "$bin/segue"
install -D -t "$root/usr/bin" --strip "$bin"/segue-{node,router,server}
../../scripts/manuals.sh "$bin" "$cli/usr/share"
mkdir -p "$root/usr/share/man/man1"
mv "$cli"/usr/share/man/man1/segue-{node,router,server}.1.gz "$root/usr/share/man/man1"
install -D -t "$root/etc/segue" -m 644 cluster.yaml
install -D -t "$root/lib/systemd/system" -m 644 segue.target
install -D -t "$root/lib/systemd/system-preset" -m 644 80-segue.preset
for role in node router; do
  sed "s/@ROLE@/$role/g; /RuntimeDirectory/d" segue@.service.in >"$root/lib/systemd/system/segue-$role@.service"
done
sed 's/@ROLE@/server/g; s/ --id %i//; s/ %i//' segue@.service.in >"$root/lib/systemd/system/segue-server.service"
# etcd gets the same sandbox as the servers.
sed -n '/^UMask=/,$p' segue@.service.in | cat segue-etcd.service.in - >"$root/lib/systemd/system/segue-etcd.service"
ln -s deploy/cluster.example.yaml "$documents"
install -D -m 644 lintian-overrides "$root/usr/share/lintian/overrides/segue"
install -D -t "$root/DEBIAN" preinst postinst prerm postrm
echo /etc/segue/cluster.yaml >"$root/DEBIAN/conffiles"

cd "$stage"
for name in segue-cli segue; do
  mkdir -p "debian/$name/DEBIAN" # dpkg-shlibdeps finds the root of a package by this directory
  dpkg-shlibdeps "debian/$name"/usr/bin/*
  make_package $name "$("$bin/segue-node" --version | cut -d ' ' -f 2)" "$output"
done
