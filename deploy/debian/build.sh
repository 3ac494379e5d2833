#!/usr/bin/env bash
# Packages compiled programs and prints the paths of segue-cli and segue: deploy/debian/build.sh BIN_DIR OUTPUT_DIR
# Called by `./dev package`.
set -euo pipefail
bin=$(realpath "$1")
output=$(realpath "$2")
cd "$(dirname "$0")/../.."
# shellcheck source=scripts/bundle.sh
. scripts/bundle.sh
# shellcheck source=deploy/debian/lib.sh
. deploy/debian/lib.sh
root=$stage/debian/segue
cli=$stage/debian/segue-cli
# The messages of the segue command refer to these documents.
documents=$cli/usr/share/doc/segue

# The servers use the private libraries of segue-cli, on whose exact version they depend.
list_private_libraries "$bin" | bundle_programs "$bin" "$cli/usr" "$documents/licenses" /usr
mkdir -p "$root/usr/bin"
mv "$cli"/usr/bin/segue-* "$root/usr/bin"
scripts/documents.py "$documents"
cd deploy/debian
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
mkdir "$cli/DEBIAN" # dpkg-shlibdeps finds the root of a package by this directory
# Without this file, the packages would also depend on the system's copies of the private libraries.
basename -a "$cli"/usr/lib/segue/* | sed 's/\.so\./ /; s/$/ segue-cli/' >debian/shlibs.local
for name in segue-cli segue; do
  dpkg-shlibdeps -xsegue-cli "debian/$name"/usr/bin/* "$cli"/usr/lib/segue/*
  make_package $name "$("$bin/segue-node" --version | cut -d ' ' -f 2)" "$output"
done
