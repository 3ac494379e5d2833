#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string_view>
#include <vector>

#include "common/messages/key_source.h"
#include "common/messages/message_batch.h"

namespace segue {

/// Finds the keys of a message for any number of queues, each of which may have its own KeySource.
/// After a few lookups it indexes the header, so that further ones do not depend on its size. The
/// index can be several times as large as the header, so keep this object only while routing.
class MessageKeys {
 public:
  struct Key {
    std::string_view text;  // see KeySource::find()
    std::uint64_t hash = KeySource::kNoKey;
  };

  /// `header` is a serialized MessageHeader, which must outlive this object.
  explicit MessageKeys(std::string_view header) : header_(header) {}

  Key find(const KeySource& source);
  /// Returns true if the publisher allows a queue to drop the message, as MQTT's QoS 0 does. Scans
  /// the header only once.
  bool is_best_effort();

 private:
  struct Entry {
    std::uint64_t source = 0;  // see KeySource::id()
    Key key;
  };

  void build_index();

  std::string_view header_;
  std::uint64_t lookups_ = 0;
  std::optional<bool> is_best_effort_;
  std::vector<Entry> index_;  // sorted by source
};

/// The MessageKeys of a batch.
class BatchKeys {
 public:
  /// `batch` must outlive this object. It may be null if no other method is called.
  explicit BatchKeys(const MessageBatch* batch) : batch_(batch) {}

  const MessageBatch& batch() const { return *batch_; }
  /// The result is valid until the next call.
  MessageKeys& of(std::uint32_t message);

 private:
  const MessageBatch* batch_;
  MessageKeys small_{std::string_view()};
  std::map<std::uint32_t, MessageKeys> large_;  // by MessageBatch::header_number()
};

}  // namespace segue
