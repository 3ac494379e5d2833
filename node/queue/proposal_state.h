#pragma once

#include <algorithm>
#include <cstdint>

#include "common/base/check.h"
#include "common/base/ids.h"

namespace segue::node {

/// Tracks the effect of a queue's proposed commands. A command is proposed when it has been
/// submitted to the log but not yet applied.
struct ProposalState {
  Sequence next_sequence{1};           // assigned to the next proposed message
  Sequence mark{0};                    // latest proposed limit on the sequences to deliver
  std::uint64_t next_dead_number = 1;  // assigned to the next proposed dead letter
  std::uint64_t bytes = 0;             // pending body bytes; counted only under a byte limit
  std::uint32_t dead = 0;              // pending messages that will be enqueued as dead letters

  /// Returns the number of uncommitted messages, excluding those to be enqueued as dead letters.
  /// `applied_through` is the sequence of the last committed message.
  std::uint64_t pending_after(Sequence applied_through) const {
    SEGUE_CHECK(next_sequence > applied_through);
    return next_sequence.value - 1 - applied_through.value - dead;
  }
  /// These functions reduce the pending counts when an enqueue commits or is abandoned. They stop
  /// at 0, because the enqueue may never have been counted. That happens if the queue was
  /// recreated, or got its byte limit, after the enqueue was proposed.
  void release_bytes(std::uint64_t count) { bytes -= std::min(count, bytes); }
  void release_dead(std::uint32_t count) { dead -= std::min(count, dead); }
};

}  // namespace segue::node
