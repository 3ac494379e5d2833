#pragma once

#include <algorithm>
#include <cstdint>

#include "common/base/size_class.h"

namespace segue::router {

/// Divides a router's memory limit among the things that clients can grow.
///
/// The shares add up to more than the limit. They fit because each is only a ceiling, and because
/// the sessions give way: MemoryGovernor measures the process, and makes their budget whatever the
/// rest leaves of process_bytes(). BudgetShares divides that budget.
struct MemoryShares {
  std::uint64_t limit = 0;

  /// The most and the least that all sessions together may hold in publishes, output and consumers.
  std::uint64_t max_session_bytes() const { return limit / 2; }
  std::uint64_t min_session_bytes() const { return limit / 8; }
  /// The most that they may hold while reserved deliveries and uploads exceed that budget.
  std::uint64_t peak_session_bytes() const { return limit - limit / 4; }
  /// The size below which the whole process is kept. The remainder absorbs bursts.
  std::uint64_t process_bytes() const { return limit - limit / 8; }
  /// The input after which the sessions are measured again. It fits into that remainder twice.
  std::uint64_t unmeasured_input_bytes() const { return limit / 16; }
  /// The memory for all pending requests.
  std::uint64_t request_bytes() const { return limit / 8; }
  /// The memory for routing and splitting one batch.
  std::uint64_t fan_out_bytes() const { return limit / 4; }
  /// The memory for the rings of consistent-hash exchanges.
  std::uint64_t hash_ring_bytes() const { return limit / 8; }
  /// The memory for the messages that one AMQP transaction holds until its commit.
  std::uint64_t transaction_bytes() const { return limit / 4; }
  /// The memory for the management API's requests and responses.
  std::uint64_t api_bytes() const { return limit / 4; }
  /// The memory for the wills of MQTT clients that have disconnected.
  std::uint64_t will_bytes() const { return limit / 8; }
  /// The memory for the publishes that wait without their clients. See HeldPublishes.
  std::uint64_t held_publish_bytes() const { return limit / 8; }
  /// The number of MQTT connections whose epochs are remembered after they have ended. Each takes
  /// about 128 bytes.
  std::uint64_t ended_connections() const { return limit / (32 << 10); }
  /// The body of one HTTP request.
  std::uint64_t upload_bytes() const { return limit / 16; }
  /// The password hashes that may be computed at once. Each takes 19 MiB.
  std::uint64_t password_hashes() const { return limit / (128 << 20); }
  /// The memory for all unfinished TLS handshakes.
  std::uint64_t handshake_bytes() const { return limit / 8; }
  /// The Protobuf fields in one frame. A parsed field takes up to about 100 bytes.
  std::uint64_t frame_fields() const { return limit / 512; }
  /// The number of subscriptions to partitions. Each takes less than 1 KiB.
  std::uint64_t partition_subscriptions() const { return limit / (3 << 10); }
  /// The number of sessions that always fit. A connection takes 40 KiB at first, and about 85 KiB
  /// once it has been busy.
  std::uint64_t sessions() const { return limit / (128 << 10); }
  /// Lightweight sessions (see Dialect) may exceed sessions(). These two limit
  /// the memory outside the sessions' budget. Above the first, no further such session is admitted.
  /// Above the second, some are closed. The catalog stops growing between the two.
  std::uint64_t lightweight_admission_bytes() const { return limit / 16 * 11; }
  std::uint64_t lightweight_shedding_bytes() const { return limit / 16 * 13; }
};

/// Divides the memory that all sessions may hold together. See docs/design/flow-control.md.
///
/// Deliveries may take the whole budget, so that a full broker can always be drained. Uploads get
/// only what the sessions do not hold otherwise, and publish windows what is left after that. So
/// the budget is exceeded only by what was granted before others took the same memory, by
/// unadmitted uploads, and by one message for each wait queue and each size class.
/// MemoryShares::peak_session_bytes() leaves half a budget for those.
struct BudgetShares {
  std::uint64_t budget = 0;

  /// The pools for deliveries, which add up to the budget.
  std::uint64_t standing_credit_bytes() const { return budget / 16 * 3; }
  std::uint64_t delivery_bytes(SizeClass size_class) const {
    return budget / 16 * BySizeClass<std::uint64_t>{2, 1, 10}[size_class];
  }

  /// The pool for admitted uploads, while the sessions hold `other_bytes` for anything else. The
  /// pools of larger messages shrink first.
  std::uint64_t upload_bytes(SizeClass size_class, std::uint64_t other_bytes) const {
    const std::uint64_t most = budget / 16 * BySizeClass<std::uint64_t>{1, 2, 12}[size_class];
    const std::uint64_t end = budget / 16 * BySizeClass<std::uint64_t>{15, 14, 12}[size_class];
    return std::min(most, end - std::min(end, other_bytes));
  }
  /// The pool for what uploads hold without being admitted.
  std::uint64_t unadmitted_upload_bytes() const { return budget / 16 * 3; }
  /// What one virtual host may have of that pool for the starts of large messages. The rest of its
  /// half is for silent uploads that give back their admission.
  std::uint64_t starting_upload_bytes() const { return unadmitted_upload_bytes() / 4; }
  /// With this much in unconfirmed publishes, a virtual host has a backlog.
  std::uint64_t publish_backlog_bytes() const { return budget / 16; }

  /// Publish windows close when the sessions hold this much, well before any session is closed.
  std::uint64_t window_bytes() const { return budget - budget / 4; }
  /// The windows of the publishers that could be blocked, while those that wait hold `waiting`.
  std::uint64_t blockable_window_bytes(std::uint64_t waiting) const {
    return std::min(budget / 8, budget / 4 - std::min(budget / 4, waiting));
  }
  /// The pool for the publishers that wait. See WaitingMemory.
  std::uint64_t waiting_bytes() const { return budget - budget / 4; }
  /// If the process is about to exceed its limit, blocked publishers are closed before any other
  /// session, until they hold only this much.
  std::uint64_t max_blocked_bytes() const { return budget / 2; }
};

}  // namespace segue::router
