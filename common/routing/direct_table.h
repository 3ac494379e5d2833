#pragma once

#include <cstddef>
#include <string_view>
#include <vector>

#include "common/routing/string_map.h"
#include "common/routing/target_set.h"

namespace segue {

/// A hash table from exact routing keys to the queues and exchanges bound with them.
class DirectTable {
 public:
  void add(std::string_view routing_key, RouteTarget target);
  /// Removes one binding from `routing_key` to `target`.
  void remove(std::string_view routing_key, RouteTarget target);
  /// Appends the targets bound with `routing_key`.
  void match(std::string_view routing_key, std::vector<RouteTarget>& targets) const;
  std::size_t key_count() const { return targets_.size(); }

 private:
  StringMap<TargetSet> targets_;
};

}  // namespace segue
