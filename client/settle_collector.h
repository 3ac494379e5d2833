#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "segue/v1/client.pb.h"

namespace segue::client {

/// An inclusive range of one consumer's delivery tags, and their outcome.
struct SettledRange {
  std::uint64_t first = 0;
  std::uint64_t last = 0;
  v1::Outcome outcome = v1::OUTCOME_ACK;
  std::uint64_t delay_ms = 0;  // redelivery delay for a requeue
  bool unseen = false;         // marks the release of messages that the application never had
  std::string reason = {};
  bool was_revoked = false;  // see v1::SettledTags
  bool operator==(const SettledRange&) const = default;
};

/// Collects acks, rejects and requeues until they are sent, merging adjacent delivery tags into
/// ranges. Not thread-safe.
class SettleCollector {
 public:
  void add(const SettledRange& range);
  bool empty() const { return ranges_.empty(); }
  /// Returns the number of tags collected.
  std::uint64_t tags() const { return tags_; }
  /// Returns and clears the merged ranges. Ranges that extend an ack timeout come first, in
  /// delivery tag order. All others follow, also in tag order.
  std::vector<SettledRange> take();
  void clear();

 private:
  std::vector<SettledRange> ranges_;
  std::uint64_t tags_ = 0;
};

}  // namespace segue::client
