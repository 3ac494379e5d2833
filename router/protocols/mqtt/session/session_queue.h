#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "router/protocols/mqtt/session/context.h"

namespace segue::router::mqtt {

/// Returns the x-expires of a queue that must outlast its consumers by `seconds`.
std::int64_t queue_expiry_ms(std::uint32_t seconds);
/// Returns a request that declares a classic queue with this x-expires. If the queue exists, which
/// `current` then describes, the request changes only its expiry.
v1::Request declare_with_expiry(const std::string& name, bool durable, std::int64_t expiry_ms,
                                const v1::QueueDefinition* current);

/// Finds, creates and deletes the queue that stores a client's session, and consumes from it. That
/// consumer displaces the one of an earlier connection, at any router. Not thread-safe.
class SessionQueue {
 public:
  /// Receives the error, or else success.
  using Done = std::function<void(const Outcome&)>;

  explicit SessionQueue(Context& context) : context_(context) {}

  /// Resumes or deletes the previous session, as the client has requested. Creates the queue only
  /// for a kept session.
  void open(Done done);
  /// Creates the queue unless the connection has one.
  void ensure(Done done);
  /// Deletes the queue if the session ends with the connection, and otherwise updates its expiry.
  void close();

  /// Returns kDone once the router's catalog has every change that earlier connections will ever
  /// make to the session. Until then, the catalog cannot show that a request is unnecessary. Starts
  /// to wait at the first call.
  Step await_earlier_changes();
  /// Returns true while that wait lasts.
  bool awaits_earlier_changes() const { return barrier_ != nullptr; }
  /// Handles the end of that wait.
  void poll();

  std::string name() const { return session_queue_name(context_.client.id); }
  /// These return 0 while the connection has no queue.
  std::uint64_t id() const { return id_; }
  std::uint64_t consumer() const { return consumer_; }
  bool is_durable() const { return durable_; }
  /// Returns true if the queue is that of an earlier connection.
  bool is_resumed() const { return resumed_; }

 private:
  /// Deletes the queue of an earlier clean session, without making the connection wait for that.
  void discard();
  void take_over(bool may_resume);
  void create();
  void consume(Context::OnReply then);
  /// Calls `then` once the queue's x-expires matches the session's expiry.
  void update_expiry(Context::OnReply then);
  /// Returns a callback that ends open() or ensure() with the outcome of a request.
  Context::OnReply finisher();

  Context& context_;
  Done done_;
  std::uint64_t id_ = 0;
  std::uint64_t consumer_ = 0;
  int attempts_ = 0;
  bool durable_ = false;
  bool resumed_ = false;
  bool needed_ = false;
  bool is_discarding_ = false;
  bool is_catalog_settled_ = false;  // see await_earlier_changes()
  /// Receives the result of ConnectionFences::await_catalog(), whose callback outlives this object.
  std::shared_ptr<std::optional<v1::Error>> barrier_;
};

}  // namespace segue::router::mqtt
