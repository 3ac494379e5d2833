#include "node/reactor.h"

#include <algorithm>
#include <thread>
#include <utility>

#include "common/catalog/replica_sets.h"
#include "common/process/descriptor_limit.h"
#include "node/shards/host/backlog_monitor.h"

namespace segue::node {
namespace {

constexpr Duration kTick = std::chrono::milliseconds(100);
// The maximum number of frames read per loop iteration. The limit lets the disk start writing a
// burst of publishes while the rest is still being read.
constexpr std::size_t kFramesPerIteration = 64;
// Also limits their time, because a frame can add many messages to many queues.
constexpr Duration kFrameTimePerIteration = std::chrono::milliseconds(20);

}  // namespace

Reactor::Reactor(Parts parts, Duration shutdown_timeout)
    : parts_(parts),
      shutdown_timeout_(shutdown_timeout),
      declare_waits_(parts.catalog.self()),
      backlogs_(parts.memory.backlogs()),
      now_(parts.clock.now()),
      started_(now_) {
  report_state();
}

void Reactor::finish() {
  if (!checkpointed_ && !forced_stop_) {
    parts_.log.warn("shutdown_timeout", {{"detail",
                                          "checkpoints are not complete; the next start "
                                          "replays more of the log"}});
  }
  parts_.links.close_all(now_);
}

bool Reactor::run_iteration() {
  now_ = parts_.clock.now();
  parts_.memory.begin_iteration(now_, parts_.clock.wall_ms());
  bool more = false;
  if (stopping_ && !draining_ && parts_.replicator.has_left()) drain();
  if (!draining_) {
    more = parts_.replicator.poll();
    more |= read_frames();
    more |= parts_.catalog.poll(now_);
    more |= parts_.dead_letters.poll(now_);
    if (now_ >= std::min(next_tick_, parts_.links.next_timer())) parts_.links.on_timers(now_);
  }
  take_commits();
  if (now_ >= next_tick_) tick();
  if (backlogs_.is_due(now_) && backlogs_.step(parts_.catalog.state(), parts_.catalog.is_current(),
                                               parts_.catalog.self(), now_)) {
    report_state();
  }
  if (now_ >= declare_waits_.next_sample()) sample_declare_waits();

  // If the write-ahead log was idle, records may commit at once. Their deliveries then leave
  // together with their confirms, and wake the router only once.
  if (propose_and_deliver()) more |= propose_and_deliver();
  if (!draining_) more |= parts_.replicator.step();
  parts_.catalog.publish(now_);
  if (parts_.replicator.take_state_changed() || parts_.catalog.leads() != reported_leading_ ||
      parts_.catalog.leader_may_be_active() != reported_reaching_leader_ ||
      parts_.catalog.reported_index() != last_reported_index_ ||
      parts_.links.accepted_links() != reported_links_) {
    report_state();
  }
  if (!draining_ && parts_.placement.has_new_records()) parts_.placement.step();
  // Some requests wait until this node has a newer catalog version. Handle those that can now
  // proceed. They may write to disk, so they need another loop iteration.
  more |= parts_.links.set_catalog(parts_.catalog.position(), now_);
  parts_.links.flush(now_);
  more |= std::exchange(catalog_committed_, false);
  return more || parts_.memory.has_pending_work() || parts_.catalog.has_pending_work() ||
         parts_.links.has_output();
}

bool Reactor::propose_and_deliver() {
  // The replicator sends new entries at once. Acks in a later frame would cost another sync.
  if (parts_.replicator.is_active()) parts_.memory.log_settlements();
  if (!draining_) parts_.replicator.step();
  if (!draining_) parts_.placement.step();
  parts_.catalog.propose(now_);
  parts_.memory.end_iteration(now_, parts_.clock.wall_ms());
  if (!draining_) parts_.dead_letters.flush(now_);
  if (parts_.memory.blocked() != reported_blocked_) report_state();
  // Followers write the new entries while this node does.
  if (!draining_) parts_.replicator.step();
  return parts_.disk.flush() && take_commits();
}

bool Reactor::read_frames() {
  for (std::size_t frames = 0; frames < kFramesPerIteration; ++frames) {
    if (!parts_.links.poll(now_, 1)) return false;
    if (parts_.clock.now() - now_ >= kFrameTimePerIteration) break;
  }
  return true;
}

bool Reactor::take_commits() {
  const std::vector<storage::Committed> commits = parts_.disk.poll();
  for (const storage::Committed& committed : commits) {
    if (committed.shard == kCatalogLogId) {
      parts_.catalog.on_committed(committed.up_to);
      catalog_committed_ = true;
    } else {
      parts_.memory.on_committed(committed.shard, committed.up_to);
    }
  }
  return !commits.empty();
}

void Reactor::tick() {
  next_tick_ = now_ + kTick;
  parts_.memory.on_tick(now_, parts_.clock.wall_ms());
  parts_.catalog.on_tick(now_);
  // The history must not take the last disk space or memory from messages.
  if (!draining_ && !parts_.memory.blocked()) parts_.history.on_tick();
  if (parts_.catalog.was_removed() && !stopping_) stop();
  const DeclareWaits::Progress progress = parts_.catalog.progress();
  catalog_is_slow_ = progress.committed < std::exchange(proposed_at_tick_, progress.proposed);
  sample_load();
  report_state();
}

void Reactor::sample_load() {
  if (load_sampled_at_ && now_ < *load_sampled_at_ + parts_.load.sample_interval()) return;
  const ProcessLoad process = parts_.platform.take_load();
  std::vector<LoadMeter::ShardSample> work = parts_.memory.take_work();
  // Discard the first reading, because it includes the replay of the log.
  if (const auto previous = std::exchange(load_sampled_at_, now_))
    parts_.load.add(
        {now_ - *previous, process.share, process.cpu_quota, process.wakeups, std::move(work)});
}

void Reactor::sample_declare_waits() {
  DeclareWaits::Progress progress = parts_.catalog.progress();
  if (progress.committed < progress.proposed) {
    progress.slowest_replicas = parts_.replicator.slowest_replicas(kCatalogShard);
  }
  declare_waits_.sample(progress, now_, next_tick_);
}

void Reactor::report_state() {
  v1::NodeState state = parts_.memory.state();
  state.set_uptime_ms(static_cast<std::uint64_t>(
      std::chrono::duration_cast<std::chrono::milliseconds>(now_ - started_).count()));
  state.set_load(static_cast<float>(parts_.load.recent_load()));
  static const unsigned kProcessors = std::thread::hardware_concurrency();
  state.mutable_capacity()->set_processors(kProcessors);
  state.mutable_capacity()->set_descriptors(descriptors_for_connections(/*reserved=*/0));
  if (!reported_blocked_) alarm_began_ = now_;
  reported_blocked_ = parts_.memory.blocked();
  const Duration alarm_time = reported_blocked_ ? now_ - alarm_began_ : Duration::zero();
  state.set_alarm_ms(static_cast<std::uint64_t>(alarm_time / std::chrono::milliseconds(1)));
  reported_links_ = parts_.links.accepted_links();
  parts_.links.describe_routers(state);
  parts_.links.lost_routers().describe(parts_.catalog.state().routers(), now_, state);
  reported_leading_ = parts_.catalog.leads();
  state.set_leads_catalog(reported_leading_);
  state.set_catalog_is_slow(reported_leading_ && catalog_is_slow_);
  reported_reaching_leader_ = parts_.catalog.leader_may_be_active();
  state.set_reaches_catalog_leader(reported_reaching_leader_);
  last_reported_index_ = parts_.catalog.reported_index();
  state.set_reported_catalog_index(last_reported_index_.value);
  state.set_catalog_term(parts_.catalog.state().leader().catalog_term());
  state.set_resize_ms(static_cast<std::uint64_t>(parts_.catalog.partitions().longest_drain(now_) /
                                                 std::chrono::milliseconds(1)));
  for (const auto& [id, wait] : declare_waits_.recent()) {
    (*state.mutable_declare_waits_ms())[id] =
        static_cast<std::uint32_t>(wait / std::chrono::milliseconds(1));
  }
  parts_.replicator.describe(state);
  client_publishes_.add(Flow::kPublished, parts_.links.take_client_publishes(), now_);
  client_publishes_.describe(now_, *state.mutable_client_publishes());
  state.set_wall_ms(parts_.clock.wall_ms());
  // New connections must get later epochs than those that the shards have stored.
  parts_.cluster_clock.observe(state.cluster_time());
  state.set_cluster_time(parts_.cluster_clock.now());
  state.set_memory_bytes(std::max(state.memory_bytes(), resident_bytes_));
  parts_.links.set_state(state, now_);
}

Duration Reactor::idle_time() const {
  TimePoint until = std::min(next_tick_, declare_waits_.next_sample());
  if (const auto wait = parts_.memory.next_timer_in()) until = std::min(until, now_ + *wait);
  if (!draining_) {
    until = std::min({until, parts_.links.next_timer(), parts_.catalog.next_timer(),
                      parts_.dead_letters.next_timer(), parts_.placement.next_timer(),
                      parts_.replicator.next_timer()});
  }
  return until - parts_.clock.now();
}

void Reactor::stop() {
  stopping_ = true;
  parts_.replicator.leave();
  if (parts_.replicator.has_left()) drain();
}

void Reactor::skip_checkpoints() {
  if (!draining_) drain();
  forced_stop_ = true;
}

void Reactor::drain() {
  draining_ = true;
  parts_.replicator.close();
  deadline_ = now_ + shutdown_timeout_;
  parts_.catalog.begin_shutdown(now_);
  parts_.dead_letters.close(now_);
  parts_.placement.close();
  if (!parts_.memory.blocked()) parts_.history.save();
  parts_.memory.begin_shutdown([this] { checkpointed_ = true; });
}

bool Reactor::is_finished() const {
  if (!draining_) return false;
  return forced_stop_ ||
         (checkpointed_ && parts_.catalog.is_written() && !parts_.history.is_saving()) ||
         parts_.clock.now() >= deadline_;
}

}  // namespace segue::node
