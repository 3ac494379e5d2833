#pragma once

#include <cstdint>
#include <memory>
#include <utility>

#include "router/core/session_core.h"

namespace segue::router {

/// Keeps the body of a publish without a confirm in its socket, while the publish would have to
/// wait and the router has no memory for that. See PublishPath::admit_body(). A protocol only
/// reports where its unfinished message will go. Not thread-safe.
class BodyAdmission {
 public:
  /// A smaller body fits into what any socket reads ahead, so it need not be announced.
  static constexpr std::uint64_t kMinBytes = 16 << 10;

  /// Records the message that is arriving. `bytes` is 0 if its size is not known.
  void announce(v1::MessageHeader header, std::uint64_t bytes) {
    publish_ = std::make_unique<AnnouncedPublish>(std::move(header), bytes);
  }
  /// Records that the message is complete or abandoned. Does nothing if is_idle().
  void finish() { publish_.reset(); }
  bool is_idle() const { return publish_ == nullptr; }

  /// Returns true if the socket must not be read. Call at the end of each of the connection's
  /// turns, and several times per second while is_waiting().
  bool must_wait(SessionCore& core, Session* session, RoutingBudget& turn) {
    return (publish_ != nullptr || is_waiting_) && update(core, session, turn);
  }
  bool is_waiting() const { return is_waiting_; }

 private:
  bool update(SessionCore& core, Session* session, RoutingBudget& turn);

  std::unique_ptr<AnnouncedPublish> publish_;
  bool is_waiting_ = false;
};

}  // namespace segue::router
