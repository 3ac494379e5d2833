#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <vector>

#include "segue/consumer.h"
#include "segue/v1/client.pb.h"

namespace segue::client {

/// The exclusive queue of a subscriber to an exchange. The broker deletes it with the session, so
/// each session declares and binds a new one. Not thread-safe.
class TemporaryQueue {
 public:
  TemporaryQueue(const std::string& exchange, const ExchangeSubscription& subscription);

  /// Returns the name that the broker has generated, or "" until the queue is declared.
  const std::string& name() const { return name_; }
  bool is_binding() const { return !name_.empty() && bound_keys_ < keys_.size(); }
  /// Returns the next request that sets up the queue, or nullopt once it has all its bindings.
  std::optional<v1::Request> next_request() const;
  /// Records the success of next_request().
  void on_reply(const v1::Reply& reply);
  /// Forgets the queue, because its session has ended.
  void reset();

 private:
  v1::QueueDeclare declare_;
  v1::Bind bind_;  // without the queue and the key
  std::vector<std::string> keys_;
  std::string name_;
  std::size_t bound_keys_ = 0;
};

}  // namespace segue::client
