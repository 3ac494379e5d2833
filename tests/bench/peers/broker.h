#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "workload.h"

namespace segue::bench::peers {

/// The position of a message among those of its publisher, starting at 0.
using MessageNumber = std::uint64_t;

/// One connection that publishes durable messages with confirms. Not thread-safe.
class Sender {
 public:
  virtual ~Sender() = default;

  /// Publishes a message, or buffers it until `flush()`. Requires consecutive numbers.
  virtual void publish(std::size_t queue, MessageNumber number, std::string_view body) = 0;

  /// Writes the buffered messages. Does nothing if the client library has its own I/O thread.
  virtual void flush() {}

  /// Waits up to `timeout` for confirms, and appends the confirmed messages to `confirmed`.
  virtual void poll(std::chrono::microseconds timeout, std::vector<MessageNumber>& confirmed) = 0;
};

/// One connection that consumes from all queues of the workload. Not thread-safe.
class Receiver {
 public:
  /// The longest wait of `receive()`.
  static constexpr std::chrono::milliseconds kWait{20};

  virtual ~Receiver() = default;

  /// Receives and acknowledges a batch of messages. Returns their number, which may be 0.
  virtual std::size_t receive() = 0;
};

/// The adapter for one broker. Every error ends the process through `fail()`.
class Broker {
 public:
  virtual ~Broker() = default;

  /// Creates the workload's durable queues.
  virtual void create_queues() = 0;

  /// Deletes the workload's queues. Ignores queues that do not exist.
  virtual void delete_queues() = 0;

  virtual std::unique_ptr<Sender> open_sender() = 0;
  virtual std::unique_ptr<Receiver> open_receiver() = 0;
};

/// Each function returns an adapter. `workload` must outlive the adapter and its connections.
std::unique_ptr<Broker> make_segue(const Workload& workload);
std::unique_ptr<Broker> make_rabbitmq(const Workload& workload, std::string queue_type);

}  // namespace segue::bench::peers
