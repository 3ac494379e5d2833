#pragma once

#include <cstddef>
#include <string_view>
#include <vector>

#include "common/routing/route_target.h"
#include "common/routing/string_map.h"

namespace segue {

/// A bounded cache from routing keys to their destinations. It approximates LRU with two maps,
/// called generations. New and recently used entries go into the young generation. When that is
/// full, it becomes the old generation, whose previous entries are evicted.
class MatchCache {
 public:
  struct Limits {
    std::size_t entries = 1024;        // maximum routing keys per cache generation
    std::size_t targets = 64 << 10;    // maximum total destinations per cache generation
    std::size_t entry_targets = 4096;  // a key with more destinations is not cached
    std::size_t key_bytes = 255;       // longer keys are not cached
  };

  MatchCache() : MatchCache(Limits{}) {}
  explicit MatchCache(Limits limits) : limits_(limits) {}

  /// Returns the cached targets, or null on a miss. Valid until the next call.
  const std::vector<RouteTarget>* find(std::string_view routing_key);
  void put(std::string_view routing_key, const std::vector<RouteTarget>& targets);
  /// Empties the cache. Must be called whenever the bindings change.
  void clear();
  std::size_t size() const { return young_.entries.size() + old_.entries.size(); }

 private:
  struct Generation {
    StringMap<std::vector<RouteTarget>> entries;
    std::size_t targets = 0;
  };

  const std::vector<RouteTarget>* insert(std::string key, std::vector<RouteTarget> targets);

  const Limits limits_;
  Generation young_;
  Generation old_;
};

}  // namespace segue
