#!/bin/sh
# Runs Clang with the standard library of the default GCC. Clang finds only a GCC that is installed in /usr by itself.
exec clang++-22 --gcc-install-dir="$(dirname "$(g++ -print-libgcc-file-name)")" "$@"
