#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "tests/simulation/world.h"

namespace segue::simulation {

/// Records the messages of the AMQP clients, and checks their content, order and arrival. Queues
/// are identified by their names, which must differ also between virtual hosts.
class AmqpLedger {
 public:
  using MessageId = std::uint64_t;
  static constexpr std::size_t kMinBodyBytes = 16;

  explicit AmqpLedger(World& world) : world_(world) {}

  /// Registers a message. Requires that `bytes` is at least kMinBodyBytes.
  MessageId add(const std::string& publisher, const std::string& queue, std::size_t bytes);
  /// Returns a body that identifies the message.
  std::string body_of(MessageId id) const;
  /// Records that the message must not be lost.
  void require(MessageId id);
  /// Fails the run with the name `failure`, unless a reader receives the message within `limit`.
  void set_deadline(MessageId id, Duration limit, const std::string& failure);

  /// Checks a delivery and returns its message, or nullopt if the body is corrupt.
  std::optional<MessageId> on_delivered(const std::string& reader, std::string_view body,
                                        bool redelivered);
  void on_acknowledged(MessageId id);
  /// Stops checking the queue's order, because the reader's messages return to it.
  void on_reader_ended(const std::string& queue) { unordered_.insert(queue); }
  /// Allows the loss of the messages that the queue has received so far.
  void on_purged(const std::string& queue);

  bool is_delivered(MessageId id) const { return messages_[id].is_delivered; }
  /// Returns the required messages that no reader has acknowledged.
  const std::set<MessageId>& outstanding() const { return outstanding_; }
  /// Returns a text such as "#a7 (100 bytes from publisher1 to shop0-3)".
  std::string describe(MessageId id) const;

 private:
  struct Message {
    std::string publisher;
    std::string queue;
    std::size_t bytes = 0;
    bool is_delivered = false;
    bool is_settled = false;  // acknowledged or purged
  };

  World& world_;
  std::vector<Message> messages_;
  std::set<MessageId> outstanding_;
  std::set<std::string> unordered_;
  // The last first delivery, by reader and publisher. Each publisher uses one queue.
  std::map<std::pair<std::string, std::string>, MessageId> last_delivered_;
};

}  // namespace segue::simulation
