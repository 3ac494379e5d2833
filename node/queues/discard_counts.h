#pragma once

#include <array>
#include <cstddef>
#include <cstdint>

namespace segue::node {

/// Why a message left a queue, or did not enter it, without a consumer's acknowledgement.
enum class DiscardReason : std::uint8_t {
  kRejected,
  kExpired,
  kMaxlen,
  kDeliveryLimit,
  kRefused,  // by a full queue; a publisher that uses confirms is notified
  kDuplicate,
  kPurged,
  kQueueDeleted,
  kUnroutableDeadLetter,
  kDeadLetterCycle,
  kUnsentDeadLetter,  // its queue was deleted before every target had stored it
  kReplaced,          // in a last-value queue
  kQos0Limit,         // see mqtt.qos0_queue_bytes
  kDamaged,
};

/// The names in metrics, logs and queue descriptions, in the order of DiscardReason.
inline constexpr std::array kDiscardReasonNames = {"rejected",
                                                   "expired",
                                                   "maxlen",
                                                   "delivery_limit",
                                                   "refused",
                                                   "duplicate",
                                                   "purged",
                                                   "queue_deleted",
                                                   "unroutable_dead_letter",
                                                   "dead_letter_cycle",
                                                   "unsent_dead_letter",
                                                   "replaced",
                                                   "qos0_limit",
                                                   "damaged"};
static_assert(kDiscardReasonNames.size() == static_cast<std::size_t>(DiscardReason::kDamaged) + 1);

inline const char* name_of(DiscardReason reason) {
  return kDiscardReasonNames[static_cast<std::size_t>(reason)];
}

/// Counts the discarded messages of a queue or a node by reason.
class DiscardCounts {
 public:
  struct Count {
    std::uint64_t dropped = 0;
    std::uint64_t dead_lettered = 0;

    std::uint64_t total() const { return dropped + dead_lettered; }
  };

  Count& operator[](DiscardReason reason) { return counts_[static_cast<std::size_t>(reason)]; }
  Count operator[](DiscardReason reason) const { return counts_[static_cast<std::size_t>(reason)]; }
  DiscardCounts& operator+=(const DiscardCounts& other) {
    for (std::size_t i = 0; i < counts_.size(); ++i) {
      counts_[i].dropped += other.counts_[i].dropped;
      counts_[i].dead_lettered += other.counts_[i].dead_lettered;
    }
    return *this;
  }
  /// Calls visit(name, count) for every reason.
  template <typename Visit>
  void each(const Visit& visit) const {
    for (std::size_t i = 0; i < counts_.size(); ++i) visit(kDiscardReasonNames[i], counts_[i]);
  }

 private:
  std::array<Count, kDiscardReasonNames.size()> counts_{};
};

}  // namespace segue::node
