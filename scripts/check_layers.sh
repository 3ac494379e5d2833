#!/usr/bin/env bash
# Checks that no source file includes a header from a higher layer.
#
# A top-level folder may include the folders listed in `dependencies`. Inside a top-level folder, a
# subfolder may include itself and the subfolders before it in the `layers` list of CMakeLists.txt.
# Files directly in a top-level folder form its highest layer.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

declare -A dependencies=(
  [common]=''
  [storage]='common'
  [http]='common'
  [metrics]='common http'
  [node]='common storage http metrics'
  [router]='common http metrics'
  [client]='common'
  [cli]='common client'
  [demo]='common client cli'
)

failed=0
for top in "${!dependencies[@]}"; do
  [ -d "$top" ] || continue
  layers=$(tr '\n' ' ' <"$top/CMakeLists.txt" | sed -n 's/.*set(layers \([^)]*\)).*/\1/p')
  grep -rn --include='*.h' --include='*.cc' --exclude-dir=examples '^#include "' "$top" |
    awk -F'[:"]' -v top="$top" -v layers="include $layers ." -v allowed=" segue ${dependencies[$top]} " '
      function layer_of(path, parts) { return split(path, parts, "/") > 2 ? parts[2] : "." }
      function report(problem) { printf "%s:%d: %s\n", $1, $2, problem; failed = 1 }
      BEGIN { for (i = split(layers, names, " "); i > 0; i--) rank[names[i]] = i }
      {
        split($4, header, "/")
        if (!rank[layer_of($1)]) {
          report("add this subfolder to the layers in " top "/CMakeLists.txt")
        } else if (header[1] != top) {
          if (!index(allowed, " " header[1] " ")) report(top "/ must not include " $4)
        } else if (rank[layer_of($4)] > rank[layer_of($1)]) {
          report($4 " is in a higher layer")
        }
      }
      END { exit failed }' >&2 || failed=1
done
exit "$failed"
