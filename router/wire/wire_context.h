#pragma once

#include <cstdint>

#include "router/catalog/catalog_view.h"
#include "router/wire/buffered_socket.h"
#include "router/wire/publish_batches.h"
#include "router/wire/session_link.h"

namespace segue::router {

/// The state that the parts of one connection share in every wire protocol: its socket, its session
/// and its turn on the event loop. A protocol derives from it to add its own. Not thread-safe.
class WireContext {
 public:
  /// The arguments are those of the members' constructors. `output` may be constructed later.
  WireContext(const WireServices& services, const tcp::SocketEvent& opened, OutputBuffer& output,
              SessionLink::Owner& owner,
              std::uint32_t min_read_ahead = BufferedSocket::kMinReadAhead)
      : link(services.core, services.config.limits, owner),
        batches(services.core, services.config.limits, link),
        socket(opened, services, output, link, min_read_ahead),
        catalog_(services.catalog) {}

  /// Call at the start of WireConnection::poll().
  void begin_turn() { work_limit_ = catalog_.state().users().work() + kWorkPerTurn; }
  /// Charges work to the connection's turn. Converting one byte of a header is a few units.
  void spend(std::size_t work) const {
    catalog_.state().users().add_work(static_cast<std::int64_t>(work));
  }
  /// Returns true if permission checks and spend() have used up the connection's turn.
  bool must_yield() const { return catalog_.state().users().work() > work_limit_; }
  /// Call at the end of WireConnection::poll(). Returns the last value of must_yield().
  bool end_turn() {
    const bool yielded = must_yield();
    work_limit_ = INT64_MAX;
    return yielded;
  }

  SessionLink link;
  PublishBatches batches;
  BufferedSocket socket;

 private:
  /// About 10 ms of expensive permission checks. See Users::work().
  static constexpr std::int64_t kWorkPerTurn = 1'000'000;

  const CatalogView& catalog_;
  std::int64_t work_limit_ = INT64_MAX;
};

}  // namespace segue::router
