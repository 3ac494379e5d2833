#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "common/proto_helpers/error_cause.h"
#include "common/proto_helpers/throttle.h"
#include "router/catalog/catalog_view.h"
#include "router/wire/body_admission.h"
#include "router/wire/buffered_socket.h"
#include "router/wire/publish_batches.h"
#include "router/wire/publish_order.h"
#include "router/wire/request_queue.h"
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
        requests(services, *this),
        order(services, *this),
        catalog_(services.catalog),
        time_(services.time) {}

  /// Makes the connection close with `error`, unless it has already failed.
  void fail(Status error) {
    if (!failure) failure = std::move(error);
    closes_in_order = false;
  }
  /// Returns true if the consumers of `queue` must learn that a crash may have lost its messages.
  bool is_subscription(std::string_view queue) const {
    const v1::QueueDefinition* const found = find_queue(queue);
    return found != nullptr && (found->exclusive() || found->auto_delete());
  }
  /// Closes the connection if `reason` has ended a consumer after such a crash. Libraries subscribe
  /// again after they reconnect, but not after a cancellation. Returns true if it has failed now.
  bool fail_if_restarted(const v1::Error& reason) {
    if (reason.cause().reason() != v1::ErrorCause::QUEUE_RESTARTED) return false;
    if (Session* const session = link.session()) session->set_interrupted();
    Status error =
        with_cause(Status(Code::kConnectionForced, reason.text()), reason.cause().reason());
    if (has_waiting_publishes()) {
      postponed_failure = std::move(error);
      return false;
    }
    fail(std::move(error));
    return true;
  }
  /// Returns true if publishes without confirms wait, or did a moment ago. Closing the connection
  /// would lose those that the router has not read yet.
  bool has_waiting_publishes() const {
    const Session* const session = link.session();
    return session != nullptr && session->ledger()->may_block() &&
           is_blocking(session->ledger()->throttle(time_.now));
  }

  /// Returns the queue from the router's copy of the catalog, or null.
  const v1::QueueDefinition* find_queue(std::string_view name) const {
    return catalog_.state().find_queue(vhost, name);
  }

  /// Charges work to the connection's turn. Converting one byte of a header is a few units.
  void spend(std::size_t work) { turn.spend(work); }
  /// Returns true if permission checks and spend() have used up the connection's turn.
  bool must_yield() const { return turn.exhausted(); }

  /// The CPU time of the current WireConnection::poll(). It is unlimited between two calls.
  RoutingBudget turn{INT64_MAX};
  SessionLink link;
  PublishBatches batches;
  BufferedSocket socket;
  BodyAdmission admission;
  RequestQueue requests;
  PublishOrder order;

  /// The virtual host and the user name that the client has given in its login.
  std::string vhost;
  std::string user;
  std::optional<Status> failure;
  /// An error that closes the connection later. It waits until the client's publishes are no longer
  /// blocked, and then a few seconds more, so that those still in the socket are read first.
  std::optional<Status> postponed_failure;
  /// False once the client has disconnected, or the connection has begun to close. Deliveries must
  /// then be released instead of written.
  bool delivering = true;
  /// True once the client has asked to close the connection without reporting an error.
  bool closes_in_order = false;
  /// True if the protocol has more to write once the socket has taken the output.
  bool awaits_output = false;

 private:
  const CatalogView& catalog_;
  const LoopTime& time_;
};

}  // namespace segue::router
