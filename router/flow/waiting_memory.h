#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string_view>
#include <vector>

#include "router/flow/memory_pool.h"

namespace segue::router {

/// Bounds the memory of the sessions whose publishes without confirms wait, and of the uploads that
/// are about to wait too. The router enforces this bound by not reading. Not thread-safe.
class WaitingMemory {
 public:
  using BytesByVhost = std::map<std::string_view, std::uint64_t>;

  explicit WaitingMemory(std::uint64_t capacity) { pool_.set_capacity(capacity); }

  /// Sets the size of the pool, and what the waiting sessions hold at present.
  void update(std::uint64_t capacity, const BytesByVhost& sessions);
  /// Returns the memory for an upload, or null if there is no room. The memory counts until the
  /// first update() after the result is destroyed. A worker may exceed its virtual host's share,
  /// because its acknowledgements follow the upload and may be what ends the wait.
  std::shared_ptr<const void> reserve(std::string_view vhost, std::uint64_t bytes, bool is_worker);

 private:
  MemoryPool pool_;
  std::vector<Reservation> sessions_;
  std::vector<std::shared_ptr<Reservation>> uploads_;
};

}  // namespace segue::router
