#!/usr/bin/env bash
# Packages compiled programs and prints the package's path: deploy/debian/build.sh BIN_DIR OUTPUT_DIR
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
documents=$root/usr/share/doc/segue

copy_licenses "$documents/licenses"
scripts/documents.py "$documents"
cd deploy/debian
install -D -t "$root/usr/bin" --strip "$bin"/segue{,-node,-router,-server}
../../scripts/manuals.sh "$bin" "$root/usr/share"
install -D -t "$root/etc/segue" -m 644 cluster.yaml
install -D -t "$root/lib/systemd/system" -m 644 segue.target
for role in node router; do
  sed "s/@ROLE@/$role/g" segue@.service.in >"$root/lib/systemd/system/segue-$role@.service"
done
sed 's/@ROLE@/server/g; s/ --id %i//; s/ %i//' segue@.service.in >"$root/lib/systemd/system/segue-server.service"
# etcd gets the same sandbox as the servers.
sed -n '/^UMask=/,$p' segue@.service.in | cat segue-etcd.service.in - >"$root/lib/systemd/system/segue-etcd.service"
ln -s deploy/cluster.example.yaml "$documents"
install -D -m 644 lintian-overrides "$root/usr/share/lintian/overrides/segue"
install -D -t "$root/DEBIAN" postinst prerm postrm
echo /etc/segue/cluster.yaml >"$root/DEBIAN/conffiles"

cd "$stage"
dpkg-shlibdeps "$root"/usr/bin/*
make_package segue "$("$bin/segue-node" --version | cut -d ' ' -f 2)" "$output"
