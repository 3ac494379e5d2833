#pragma once

#include <optional>

#include "common/monitoring/trace_table.h"
#include "router/publish/publish_quota.h"
#include "router/publish/publish_stats.h"

namespace segue::router {

/// Validates each distinct header of a batch, checks the publisher's permissions, finds the queues
/// and edits the header for storage. A refusal is recorded as the header's route. Not thread-safe.
class BatchRouter {
 public:
  BatchRouter(const PublishContext& context, const PublishQuota& quota, PublishStats& stats)
      : context_(context), quota_(quota), stats_(stats) {}

  /// The explanation for a client whose publishes wait for the catalog.
  static constexpr const char* kNoCatalogLeader = "the router cannot reach the catalog leader";

  /// Returns the error that a message with this header is certain to be rejected with, if any.
  std::optional<v1::Error> check_header(const Session& session, const v1::MessageHeader& header,
                                        RoutingBudget& budget) const;
  /// Routes the batch until the budget runs out. Defers all its messages if the catalog may be
  /// outdated. Returns an error for a malformed batch, for which the caller must close the session.
  Result<Step> route(IncomingBatch& incoming);
  /// Returns what happens to a publish that was `received` at that time and
  /// needs_current_catalog(), or nullopt if the catalog is current.
  std::optional<StallAction> catalog_stall(WhenStalled policy, const LoopTime& received) const;
  /// An outdated catalog may lack queues and bindings, so it is trusted only for messages that go
  /// through the default exchange to a known queue.
  static bool needs_current_catalog(std::string_view exchange, const Route& route) {
    return !exchange.empty() || route.targets.empty();
  }
  /// Counts and traces a batch whose routes are known.
  void report_routes(const IncomingBatch& incoming);
  TraceTable& traces() { return traces_; }
  void on_tick();

 private:
  /// Returns true if the catalog has every change that was complete at the time `wall_ms`.
  bool is_current(std::int64_t wall_ms) const;
  void begin(IncomingBatch& incoming) const;
  Result<Step> read_headers(IncomingBatch& incoming);
  /// Routes parsed_header_, unless header.route is already set. Returns kRetryLater if the budget
  /// ran out.
  Step route_header(IncomingBatch& incoming, HeaderRoute& header);
  /// Turns x-delay into a delay for the queues behind a delayed exchange. Returns true if
  /// parsed_header_ changed.
  bool apply_delay(IncomingBatch& incoming, HeaderRoute& header);
  /// Returns the rejection that the state of this router or of the virtual host calls for, or null.
  std::shared_ptr<const Route> refusal_of(IncomingBatch& incoming, const HeaderRoute& header) const;
  /// Returns the part of `route` that leads to queues with the trait `receives_repeats`.
  std::shared_ptr<const Route> repeat_route(const Route& route);
  /// Edits parsed_header_ for storage. Returns true if it changed.
  bool rewrite_header(Session& session, HeaderRoute& header);

  const PublishContext& context_;
  const PublishQuota& quota_;
  PublishStats& stats_;
  TraceTable traces_;
  TimePoint current_at_ = context_.time.now;  // when the catalog was last known to be current
  const std::shared_ptr<const Route> no_route_ = std::make_shared<Route>();
  v1::MessageHeader parsed_header_;  // reused to avoid allocations
};

}  // namespace segue::router
