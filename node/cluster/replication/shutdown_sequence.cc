#include "node/cluster/replication/shutdown_sequence.h"

#include <algorithm>

namespace segue::node {

void ShutdownSequence::start() {
  if (has_started()) return;
  phase_ = Phase::kHandingOver;
  phase_began_ = busy_at_ = context_.now();
}

void ShutdownSequence::on_tick(std::deque<Replica>& replicas) {
  if (!has_started()) return;
  if (phase_ == Phase::kHandingOver) {
    const TimePoint now = context_.now();
    if (std::ranges::any_of(replicas, &Replica::delays_shutdown)) busy_at_ = now;
    // Wait one more heartbeat after the last handover, so that routers can move their consumers to
    // the new leaders.
    if (now - busy_at_ < context_.timeouts.heartbeat() && !has_timed_out()) return;
    phase_began_ = now;
  }
  bool waits = false;
  for (Replica& replica : replicas) waits |= replica.record_shutdown() == Step::kRetryLater;
  phase_ = waits && !has_timed_out() ? Phase::kRecordingLogEnds : Phase::kFinished;
}

bool ShutdownSequence::is_finished() const {
  return phase_ == Phase::kFinished || !context_.records.answers_reads() ||
         context_.records.frozen_shards() > 0;
}

bool ShutdownSequence::has_timed_out() const {
  return context_.now() - phase_began_ >=
         context_.timeouts.stall() + context_.records.extra_timeout();
}

}  // namespace segue::node
