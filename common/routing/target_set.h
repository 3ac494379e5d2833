#pragma once

#include <cstdint>
#include <map>
#include <vector>

#include "common/routing/route_target.h"

namespace segue {

/// A reference-counted set of destinations. Each binding to a destination is one reference.
class TargetSet {
 public:
  void add(RouteTarget target) { ++bindings_[target]; }

  /// Removes one binding to `target`. The target leaves the set when its last binding is removed.
  void remove(RouteTarget target) {
    const auto found = bindings_.find(target);
    if (found != bindings_.end() && --found->second == 0) bindings_.erase(found);
  }

  bool empty() const { return bindings_.empty(); }

  /// Appends the targets in sorted order.
  void append_to(std::vector<RouteTarget>& targets) const {
    for (const auto& [target, count] : bindings_) targets.push_back(target);
  }

 private:
  std::map<RouteTarget, std::uint32_t> bindings_;
};

}  // namespace segue
