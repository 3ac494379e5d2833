# Functions that put libraries and licenses beside the programs, for the Debian packages, the image and the tarball.
# Source this file from the repository root.
# shellcheck shell=bash

# These libraries have another ABI in each Debian release, so the packages and the image bring their own copies. Newer
# versions of RE2 need Abseil. All other libraries are the system's, and get its security updates.
readonly private_libraries='/lib(fmt|re2|yaml-cpp|absl_[a-z0-9_]+)\.so'

# Prints the Debian package of each file that is named on the standard input.
owning_packages() {
  local file
  while read -r file; do
    # dpkg knows a library under either /lib or /usr/lib.
    dpkg-query --search "*$(realpath "$file" | sed 's|^/usr||')" | sed -n '1s/:.*//p'
  done | sort -u
}

# Prints the packages that are compiled into the programs, which the dynamic linker does not list.
compiled_in_packages() {
  printf '%s\n' cppzmq-dev libcli11-dev libcpp-jwt-dev libjs-chart.js nlohmann-json3-dev
  owning_packages <<</usr/include/boost/version.hpp
}

# Prints the paths of GCC's runtime libraries. Debian's are too old for the programs, so every bundle has these.
gcc_libraries() { g++ -print-file-name=libstdc++.so.6 && g++ -print-file-name=libgcc_s.so.1; }

# linked_libraries BIN_DIR: prints the path of each other library that the programs load, directly or not.
linked_libraries() {
  ldd "$1"/segue{,-node,-router,-server} | awk '$2 == "=>" && $1 !~ /^lib(stdc\+\+|gcc_s)\./ { print $3 }' | sort -u
}

# list_private_libraries BIN_DIR: prints the paths of the libraries that the packages and the image bundle.
list_private_libraries() { linked_libraries "$1" | grep -E "$private_libraries"; }

# bundle_programs BIN_DIR PREFIX LICENSES_DIR RUN_PREFIX: installs the stripped programs in PREFIX/bin, and GCC's
# libraries and those that are named on the standard input in PREFIX/lib/segue. Copies the licenses of all of these to
# LICENSES_DIR. RUN_PREFIX is the path of PREFIX when the programs run.
bundle_programs() {
  local libraries package
  libraries=$(cat)
  install -D -t "$2/bin" --strip "$1"/segue{,-node,-router,-server}
  xargs install -D -t "$2/lib/segue" -m 644 <<<"$libraries"
  gcc_libraries | xargs install -t "$2/lib/segue" -m 644 --strip
  # Unlike RUNPATH, RPATH also applies to the libraries' own dependencies.
  patchelf --force-rpath --set-rpath "$4/lib/segue" "$2"/bin/*
  install -D -m 644 LICENSE "$3/segue"
  # Debian's libstdc++6 has the license of GCC's libraries.
  for package in libstdc++6 $(compiled_in_packages) $(owning_packages <<<"$libraries"); do
    install -m 644 "/usr/share/doc/$package/copyright" "$3/$package"
  done
}

# stage_image BIN_DIR PREFIX: installs the files that the image has in /usr/local.
stage_image() { list_private_libraries "$1" | bundle_programs "$1" "$2" "$2/share/licenses/segue" /usr/local; }
