#!/usr/bin/env bash
# Checks that no source file includes a header from a higher layer.
#
# A top-level folder may include the folders listed in `dependencies`. Inside a folder whose
# CMakeLists.txt has a `layers` list, a subfolder may include itself and the subfolders before it.
# The files directly in that folder, written ".", form the highest layer unless the list names them.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

declare -A dependencies=(
  [common]=''
  [storage]='common'
  [node]='common storage'
  [router]='common'
  [client]='common'
  [client/cli]='common client'
)

failed=0
for top in "${!dependencies[@]}"; do
  layers=$(tr '\n' ' ' <"$top/CMakeLists.txt" | sed -n 's/.*set(layers \([^)]*\)).*/\1/p')
  grep -rn --include='*.h' --include='*.cc' --exclude-dir=examples '^#include "' "$top" |
    awk -F'[:"]' -v top="$top" -v layers="include $layers ." -v allowed=" segue ${dependencies[$top]} " '
      function layer_of(path, parts) { return split(substr(path, length(top) + 2), parts, "/") > 1 ? parts[1] : "." }
      function report(problem) { printf "%s:%d: %s\n", $1, $2, problem; failed = 1 }
      BEGIN { for (i = split(layers, names, " "); i > 0; i--) rank[names[i]] = i }
      {
        split($4, header, "/")
        if (!rank[layer_of($1)]) {
          report("add this subfolder to the layers in " top "/CMakeLists.txt")
        } else if (top ~ /^(storage|client)/ && $4 ~ "^common/(http|metrics)/") {
          report("only the servers link " $4)
        } else if (index($4, top "/") != 1) {
          if (!index(allowed, " " header[1] " ")) report(top "/ must not include " $4)
        } else if (rank[layer_of($4)] > rank[layer_of($1)]) {
          report($4 " is in a higher layer")
        }
      }
      END { exit failed }' >&2 || failed=1
done
exit "$failed"
