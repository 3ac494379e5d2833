# Shared by the scripts that build the Debian packages. Source this file from the repository root.
# shellcheck shell=bash
umask 022
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
# The dpkg tools expect the layout of a source package.
install -D -t "$stage/debian" -m 644 deploy/debian/control LICENSE

# make_package NAME VERSION OUTPUT_DIR [OPTION...]: packs $stage/debian/NAME, and prints the package's path. Passes the
# options to dpkg-gencontrol. Requires $stage to be the current directory.
make_package() {
  local name=$1 version=${SEGUE_PACKAGE_VERSION:-$2} date package
  date=$(date -R --date "@${SOURCE_DATE_EPOCH:-$EPOCHSECONDS}")
  printf 'segue (%s) unstable; urgency=medium\n\n  * See CHANGELOG.md.\n\n -- %s  %s\n' \
    "$version" "$(sed -n 's/^Maintainer: //p' debian/control)" "$date" >debian/changelog
  install -D -m 644 debian/LICENSE "debian/$name/usr/share/doc/$name/copyright"
  gzip -9n <debian/changelog >"debian/$name/usr/share/doc/$name/changelog.gz"
  mkdir -p "debian/$name/DEBIAN"
  dpkg-gencontrol -p"$name" -P"debian/$name" "${@:4}"
  package=$3/${name}_${version}_$(dpkg --print-architecture).deb
  dpkg-deb --root-owner-group -Zxz -z1 --build "debian/$name" "$package" >/dev/null
  echo "$package"
}
