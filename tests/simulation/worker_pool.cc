#include "tests/simulation/worker_pool.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <limits>
#include <utility>

#include "common/catalog/partitions.h"
#include "tests/simulation/simulation.h"

namespace segue::simulation {

namespace {

/// The time for which a deliverable message may wait beside an idle worker.
constexpr Duration kLongestWait = 20s;
/// The time by which a revocation may follow another worker's delivery.
constexpr Duration kLongestOverlap = 1s;
/// Each partition is due this many of the deliveries that are examined, and must get a quarter.
constexpr std::uint32_t kEqualShare = 8;

std::uint64_t layout_id(const v1::QueueDefinition* queue) {
  return queue->partitions().empty() ? 0 : queue->partitions(0).id();
}

std::uint32_t partition_of_key(const v1::QueueDefinition& queue, std::uint32_t key) {
  v1::MessageHeader header;
  header.mutable_properties()->set_correlation_id(std::to_string(key));
  const Partitioner partitioner(queue);
  const std::string serialized = header.SerializeAsString();
  MessageKeys keys(serialized);
  return partitioner.choose(partitioner.hash(keys), 0).index();
}

}  // namespace

WorkerPool::WorkerPool(Simulation& simulation, std::string name)
    : simulation_(simulation),
      world_(simulation.world()),
      ledger_(simulation.ledger()),
      name_(std::move(name)) {
  resize();
}

void WorkerPool::start(const QueuePlan& queue) {
  queue_ = &queue;
  using Habit = Worker::Habit;
  for (const Habit habit : {Habit::kPrompt, Habit::kLongJob, Habit::kBatches}) {
    if (habit == Habit::kPrompt || !world_.one_in(3))
      workers_.emplace_back(world_, simulation_.network(), ledger_, *this, habit);
  }
}

void WorkerPool::resize() {
  const std::uint32_t previous = partitions_;
  while (partitions_ == previous) partitions_ = 1u << world_.below(4);
  world_.trace(name_, fmt::format("partitions={} groups={} strict={} fair={}", partitions_, groups_,
                                  strict_, fair_));
  v1::Request request;
  v1::QueueDeclare& declare = *request.mutable_queue_declare();
  declare.set_name(name_);
  declare.set_durable(true);
  declare.set_update(true);
  auto& arguments = *declare.mutable_arguments();
  arguments["x-key-source"].set_string_value("correlation-id");
  arguments["x-message-groups"].set_bool_value(groups_);
  if (strict_) arguments["x-retry-delay"].set_int_value(300);
  arguments["x-fair"].set_bool_value(fair_);
  arguments["x-partitions"].set_int_value(partitions_);
  simulation_.admin().ask(request);
}

// ---- Safety

void WorkerPool::on_delivered(const Worker& worker, std::uint64_t tag, Ledger::MessageId id) {
  world_.trace(worker.id(), fmt::format("holds #{} of key {}", id, key_of(id)));
  // A router that is cut off or dead loses its consumers' groups.
  if (groups_ && !world_.happened("router_disturbed")) {
    find_overlaps(worker, tag, id);
    check_group_order(worker, id);
  }
  if (strict_) check_strict_order(id);
  check_older_partitions(id);
  Job& job = jobs_[id];
  if (!job.max_set) {
    const std::vector<const v1::QueueDefinition*> known = definitions();
    job.max_set = known.size() == simulation_.cluster().shard_count()
                      ? layout_id(known.back())
                      : std::numeric_limits<std::uint64_t>::max();
  }
  job.workers.insert(worker.id());
  deliveries_.push_back(id);
  if (has_poison_ && !poison_ && !job.acknowledged && world_.one_in(8)) poison_ = id;
}

void WorkerPool::find_overlaps(const Worker& worker, std::uint64_t tag, Ledger::MessageId id) {
  for (const Worker& other : workers_) {
    if (&other == &worker && !strict_) continue;
    for (const auto& [other_tag, held] : other.held()) {
      if (key_of(held) != key_of(id)) continue;
      const std::string failure =
          fmt::format("{}: {} received #{} while {} held #{}",
                      strict_ ? "two deliveries of a key" : "two consumers of a group", worker.id(),
                      id, other.id(), held);
      if (!world_.happened("fault")) world_.fail(failure);
      overlaps_.push_back(
          {{{{&worker, tag}, {&other, other_tag}}}, world_.now() + kLongestOverlap, failure});
    }
  }
}

bool WorkerPool::review_overlaps(const Worker& worker) {
  const auto is_gone = [](const auto& tag) { return !tag.first->held().contains(tag.second); };
  std::erase_if(overlaps_, [&](const Overlap& overlap) {
    return world_.happened("router_disturbed") || std::ranges::any_of(overlap.tags, is_gone);
  });
  bool takes_part = false;
  for (const Overlap& overlap : overlaps_) {
    if (world_.now() > overlap.deadline) world_.fail(overlap.failure);
    takes_part |= overlap.tags[0].first == &worker || overlap.tags[1].first == &worker;
  }
  return takes_part;
}

void WorkerPool::check_group_order(const Worker& worker, Ledger::MessageId id) {
  for (Ledger::MessageId earlier = 0; earlier < id; ++earlier) {
    if (ledger_.messages()[earlier].stream != ledger_.messages()[id].stream) continue;
    const Job& job = jobs_[earlier];
    if (!job.acknowledged && !job.workers.contains(worker.id()))
      overtaken_.emplace_back(earlier, id);
  }
}

void WorkerPool::check_strict_order(Ledger::MessageId id) {
  // A worker that has lost its session may still run the job, but no later one may pass it.
  for (Ledger::MessageId earlier = 0; earlier < id; ++earlier) {
    if (ledger_.messages()[earlier].stream == ledger_.messages()[id].stream &&
        !jobs_[earlier].acknowledged)
      overtaken_.emplace_back(earlier, id);
  }
}

void WorkerPool::check_older_partitions(Ledger::MessageId id) {
  const std::uint64_t partition_set = jobs_[id].min_set;
  for (const auto& [older, job] : jobs_) {
    // An unconfirmed message may have been lost in a failover.
    if (job.acknowledged || job.max_set.value_or(partition_set) >= partition_set ||
        key_of(older) != key_of(id) || !ledger_.is_confirmed(older)) {
      continue;
    }
    world_.fail(
        fmt::format("wrong order: #{} was delivered while an old partition had #{}", id, older));
  }
}

// ---- Liveness

void WorkerPool::finish() {
  resize();
  poll_until("the resize is accepted", [this] { return simulation_.admin().is_idle(); });
  // The new partitions appear meanwhile, unless an earlier resize is still blocked.
  simulation_.run_for(200ms);
  std::vector<std::uint32_t> keys;
  while (keys.size() < queue_->keys) keys.push_back(static_cast<std::uint32_t>(keys.size()));
  publish(std::move(keys));
  check_other_keys_flow();

  released_ = true;
  for (Worker& worker : workers_) worker.become_prompt();
  drain();
  poll_until("the resize ends", [this] { return !is_resizing(); });
  // More partitions would need a backlog that takes too long to simulate.
  if (world_.failure().empty() && (partitions_ == 2 || partitions_ == 4))
    check_partitions_take_turns();

  for (const auto& [earlier, later] : overtaken_) {
    const Ledger::Message& first = ledger_.messages()[earlier];
    if (first.confirmed && first.ordered && ledger_.messages()[later].ordered)
      world_.fail(fmt::format("wrong order: #{} overtook #{} of {}", later, earlier, first.stream));
  }
}

void WorkerPool::check_other_keys_flow() {
  const TimePoint deadline = world_.now() + kLongestWait;
  while (const std::optional<Ledger::MessageId> waiting = find_deliverable()) {
    if (!world_.failure().empty()) return;
    if (world_.now() > deadline) {
      return world_.fail(
          fmt::format("no progress: a message waits beside an idle consumer: #{} of {}", *waiting,
                      ledger_.messages()[*waiting].stream));
    }
    simulation_.run_for(100ms);
  }
  if (is_resizing() && !unfinished().empty()) world_.record("keys_passed_a_blocked_resize");
}

std::optional<Ledger::MessageId> WorkerPool::find_deliverable() {
  std::set<Ledger::MessageId> stuck;
  if (poison_) stuck.insert(*poison_);
  for (const Worker& worker : workers_) {
    if (worker.habit() == Worker::Habit::kPrompt) continue;
    for (const auto& [tag, id] : worker.held()) stuck.insert(id);
  }
  const bool keys_wait = groups_ || is_resizing();
  for (const Ledger::MessageId id : unfinished()) {
    const auto holds_it_back = [&](Ledger::MessageId other) {
      return other == id || (keys_wait && key_of(other) == key_of(id));
    };
    if (std::ranges::none_of(stuck, holds_it_back)) return id;
  }
  return std::nullopt;
}

void WorkerPool::check_partitions_take_turns() {
  // A copy, because the node may restart.
  const v1::QueueDefinition definition = *definitions().front();
  for (Worker& worker : workers_) worker.pause_deliveries();
  poll_until("the workers pause", [this] {
    return std::ranges::all_of(workers_, [](const Worker& worker) {
      return worker.is_subscribed() && worker.held().empty();
    });
  });

  // Any one partition has enough messages to take all of the examined deliveries.
  const std::uint32_t examined = kEqualShare * partitions_;
  std::vector<std::uint32_t> keys;
  for (std::uint32_t key = 0; keys.size() < examined * partitions_; ++key) {
    if (partition_of_key(definition, key) == keys.size() / examined)
      keys.insert(keys.end(), examined, key);
  }
  publish(std::move(keys));

  deliveries_.clear();
  const auto prefetch = static_cast<std::uint32_t>(1 + world_.below(3));
  const Duration job_time = world_.one_in(2) ? 5ms : 70ms;
  workers_.front().resume_deliveries(prefetch, job_time);
  simulation_.run_until("a backlog is delivered", [&] { return deliveries_.size() >= examined; });
  if (!world_.failure().empty()) return;
  std::vector<std::uint32_t> turns(partitions_);
  for (std::uint32_t i = 0; i < examined; ++i)
    ++turns[partition_of_key(definition, key_of(deliveries_[i]))];
  const std::string result = fmt::format("prefetch {} and jobs of {} ms gave the partitions {}",
                                         prefetch, job_time / 1ms, fmt::join(turns, ", "));
  world_.trace(name_, result);
  world_.record("partitions_shared_a_limit");
  if (std::ranges::min(turns) < kEqualShare / 4)
    world_.fail("no progress: a partition starves: " + result);

  workers_.front().resume_deliveries(100, 50ms);
  drain();
}

// ---- Helpers

void WorkerPool::publish(std::vector<std::uint32_t> keys) {
  const auto is_answered = [this](Ledger::MessageId id) {
    return ledger_.is_confirmed(id) || !ledger_.rejection(id).empty();
  };
  const TimePoint deadline = world_.now() + 1min;
  while (!keys.empty() && world_.failure().empty()) {
    if (world_.now() > deadline) return world_.fail("no progress: the jobs are rejected");
    const std::vector<const v1::QueueDefinition*> known = definitions();
    const bool complete = known.size() == simulation_.cluster().shard_count();
    std::vector<Ledger::MessageId> ids;
    for (const std::uint32_t key : std::exchange(keys, {})) {
      ids.push_back(simulation_.producer().publish(*queue_, "", key));
      if (complete) jobs_[ids.back()].min_set = layout_id(known.front());
    }
    poll_until("the jobs are confirmed", [&] { return std::ranges::all_of(ids, is_answered); });
    for (const Ledger::MessageId id : ids) {
      if (!ledger_.is_confirmed(id)) keys.push_back(key_of(id));
    }
  }
}

void WorkerPool::poll_until(const std::string& goal, const std::function<bool()>& done) {
  TimePoint next = world_.now();
  simulation_.run_until(goal, [&] {
    if (world_.now() < next) return false;
    next = world_.now() + 20ms;
    return done();
  });
}

void WorkerPool::drain() {
  poll_until("the workers finish all jobs", [this] { return unfinished().empty(); });
}

std::vector<Ledger::MessageId> WorkerPool::unfinished() {
  std::vector<Ledger::MessageId> ids;
  for (Ledger::MessageId id = 0; id < ledger_.messages().size(); ++id) {
    const Ledger::Message& message = ledger_.messages()[id];
    if (message.queue == queue_ && message.confirmed && !jobs_[id].acknowledged) ids.push_back(id);
  }
  return ids;
}

std::uint32_t WorkerPool::key_of(Ledger::MessageId id) const {
  // The stream of a message ends with its key.
  const std::string& stream = ledger_.messages()[id].stream;
  return static_cast<std::uint32_t>(std::stoul(stream.substr(stream.rfind('/') + 1)));
}

std::vector<const v1::QueueDefinition*> WorkerPool::definitions() {
  std::vector<const v1::QueueDefinition*> known;
  for (std::uint16_t shard = 0; shard < simulation_.cluster().shard_count(); ++shard) {
    SimulatedNode* owner = simulation_.cluster().owner(ShardId(shard));
    if (owner == nullptr) continue;
    if (const auto* found = owner->process().catalog().state().find_queue("/", name_))
      known.push_back(found);
  }
  std::ranges::sort(known, {}, layout_id);
  return known;
}

bool WorkerPool::is_resizing() {
  const auto is_unfinished = [this](const v1::QueueDefinition* queue) {
    return partition_count(*queue) != partitions_ ||
           std::ranges::any_of(queue->partitions(), [](const v1::Partition& partition) {
             return partition.state() == v1::Partition::STATE_DRAINING;
           });
  };
  const std::vector<const v1::QueueDefinition*> known = definitions();
  return known.empty() || std::ranges::any_of(known, is_unfinished);
}

}  // namespace segue::simulation
