#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "common/base/range_set.h"
#include "common/messages/key_source.h"

namespace segue::node {

/// The keys that a new partition must not deliver, because an old partition still has messages of
/// them.
struct AwaitedKeys {
  KeySource source;
  std::vector<std::uint32_t> hashes;  // results of KeySource::short_hash(), ascending

  bool contains(std::uint32_t hash) const { return std::ranges::binary_search(hashes, hash); }
  /// Returns the hash of the key in a serialized MessageHeader, if that key is awaited.
  std::optional<std::uint32_t> find(std::string_view header) const {
    const auto hash = source.short_hash(header);
    return hash && contains(*hash) ? hash : std::nullopt;
  }
};

/// The ready messages of a lane that delivery has passed over, because their keys are awaited.
///
/// The key of each message is not stored, so a run of any length costs one range. When a key is
/// released, delivery checks the messages between its first and its last one again. Reactor thread
/// only.
class DeferredMessages {
 public:
  bool empty() const { return messages_.empty() && !awaited_; }
  const RangeSet& messages() const { return messages_; }
  /// Returns null if no key is awaited.
  const std::shared_ptr<const AwaitedKeys>& awaited() const { return awaited_; }
  /// Returns the oldest consecutive messages whose keys may have been released.
  std::optional<NumberRange> first_unchecked() const;

  /// Replaces the awaited keys, and releases all others. Null releases every key.
  void await(std::shared_ptr<const AwaitedKeys> keys);
  /// Defers a message of the awaited key `hash`. The message is new or from first_unchecked().
  void add(std::uint64_t sequence, std::uint32_t hash);
  /// Defers messages whose keys are unknown, and must therefore be checked.
  void add_unchecked(NumberRange range);
  void remove(NumberRange range);
  /// Removes and returns the first run of messages within `range`, if there is one.
  std::optional<NumberRange> extract(NumberRange range);

 private:
  void trim_unchecked();

  std::shared_ptr<const AwaitedKeys> awaited_;
  RangeSet messages_;
  /// May span other messages too, but always begins with one of `messages_`.
  RangeSet unchecked_;
  std::map<std::uint32_t, NumberRange> spans_;  // each key's first and last deferred message
};

}  // namespace segue::node
