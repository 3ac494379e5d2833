#!/usr/bin/env bash
# Checks that no source file includes a header from a higher layer, and that the console has no import cycle.
#
# A top-level folder may include the folders listed in `dependencies`. Its CMakeLists.txt lists its own subfolders as
# `layers`, and each of them may include itself and the ones before it. The files directly in the top-level folder
# form the highest layer. A layer "parent/*" stands for all subfolders of parent, which must not include each other.
# Their own subfolders are listed before it.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# These parts of common/ need no library that an application with the embedded queue or the C++ client lacks.
base='common/base common/text common/process common/names common/proto_helpers common/messages'
declare -A dependencies=(
  [common]=''
  [storage]=$base
  [client]="$base common/sockets common/zmq"
  [node]='common storage'
  [router]='common'
  [server]='common storage node router'
  [cli]='common client'
)

failed=0
for top in "${!dependencies[@]}"; do
  layers=$(tr '\n' ' ' <"$top/CMakeLists.txt" | sed -n 's/.*set(layers \([^)]*\)).*/\1/p')
  grep -rn --include='*.h' --include='*.cc' --exclude-dir=examples '^#include "' "$top" |
    awk -F'[:"]' -v top="$top" -v layers="include $layers ." -v allowed=" segue ${dependencies[$top]} " '
      function layer_of(path) {
        path = substr(path, length(top) + 2)
        if (path ~ /^include\//) return "include"
        return sub(/\/[^\/]*$/, "", path) ? path : "."
      }
      function rank_of(layer, parent) {
        parent = layer
        sub(/[^\/]*$/, "*", parent)
        return (parent in rank) ? rank[parent] : (layer in rank) ? rank[layer] : 0
      }
      # Returns the folder that contains `layer` and that a "parent/*" stands for, or "".
      function sibling_of(layer, pattern) {
        do {
          pattern = layer
          sub(/[^\/]*$/, "*", pattern)
          if (pattern in rank) return layer
        } while (sub(/\/[^\/]*$/, "", layer))
        return ""
      }
      function are_siblings(one, other) {
        one = sibling_of(one)
        other = sibling_of(other)
        return one != other && rank_of(one) == rank_of(other)
      }
      function report(problem) { printf "%s:%d: %s\n", $1, $2, problem; failed = 1 }
      BEGIN { for (i = split(layers, names, " "); i > 0; i--) rank[names[i]] = i }
      {
        split($4, header, "/")
        if (!rank_of(layer_of($1))) {
          report("add this subfolder to the layers in " top "/CMakeLists.txt")
        } else if (header[1] != top) {
          if (!index(allowed, " " header[1] " ") && !index(allowed, " " header[1] "/" header[2] " "))
            report(top "/ must not include " $4)
        } else if (rank_of(layer_of($4)) > rank_of(layer_of($1))) {
          report($4 " is in a higher layer")
        } else if (are_siblings(layer_of($4), layer_of($1))) {
          report($4 " is in a sibling folder; move what both need to a lower layer")
        }
      }
      END { exit failed }' >&2 || failed=1
done

# The node and the message paths must not recognize MQTT's queues by their names.
if grep -rn '^#include "common/names/mqtt_names.h"' node router/publish router/delivery >&2; then
  echo 'these files must not include mqtt_names.h; use QueueTraits in common/rules/queue_kind.h instead' >&2
  failed=1
fi

# tsort reads pairs of a script and its import, and prints the members of any cycle.
if ! (cd router/console && grep -o "'\./[^']*\.js'" -- *.js) | sed "s|:'\./| |; s|'$||" | tsort >/dev/null; then
  echo 'router/console: these scripts import each other; move what they share to a script of its own' >&2
  failed=1
fi
exit "$failed"
