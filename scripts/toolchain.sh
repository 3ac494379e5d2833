#!/usr/bin/env bash
# Installs GCC 16, CMake 4.4 and Node.js 26 from conda-forge in /opt, and makes them this system's defaults. Debian 12
# and 13 have only older versions. The image, the development container and the workflow run this script.
# Requires root, and micromamba on PATH.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

[ "$(id -u)" -eq 0 ] || die 'installing the toolchain requires root' "run: sudo $0"
command -v micromamba >/dev/null || die 'installing the toolchain requires micromamba on PATH'

# install_packages NAME ARGUMENT...: creates /opt/segue-NAME.
install_packages() { micromamba create --quiet --yes --prefix "/opt/segue-$1" --channel conda-forge "${@:2}"; }

# GCC gets a prefix of its own and no dependencies, so that it compiles against only Debian's libraries.
platform=linux-$(uname -m | sed s/x86_//)
install_packages gcc --no-deps {binutils_impl,ld_impl}_"$platform" \
  {libgcc,libgomp,libstdcxx,libsanitizer}="$gcc_version" \
  {gcc_impl,gxx_impl,libgcc-devel,libstdcxx-devel}_"$platform=$gcc_version"
for name in gcc g++ cc c++; do
  rm -f "/usr/local/bin/$name"
  printf '#!/bin/sh\nexec %s --sysroot=/ "$@"\n' /opt/segue-gcc/bin/*-conda-linux-gnu-"$name" >"/usr/local/bin/$name"
  chmod 755 "/usr/local/bin/$name"
done
# Programs that Clang links need this libstdc++ too.
echo /opt/segue-gcc/lib >/etc/ld.so.conf.d/00-segue-gcc.conf
ldconfig

install_packages tools "cmake=$cmake_version" "nodejs=$node_version"
ln -sf -t /usr/local/bin /opt/segue-tools/bin/{cmake,ctest,node,npm}
