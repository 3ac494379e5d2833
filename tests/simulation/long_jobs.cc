#include "tests/simulation/long_jobs.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <string>

#include "tests/simulation/simulation.h"

namespace segue::simulation {

LongJobs::Settings LongJobs::Settings::random(World& world) {
  Settings settings{.partitions = world.one_in(2) ? 1u : 2u << world.below(2)};
  settings.single_active = settings.partitions == 1 && world.one_in(4);
  settings.plain_workers = world.one_in(3) ? 1 : 0;
  // The run lasts as long as its longest job, so most seeds have shorter ones.
  settings.longest_job = world.one_in(8) ? 58s : 8s;
  return settings;
}

LongJobs::LongJobs(Simulation& simulation, ShardId shard, const Settings& settings)
    : simulation_(simulation),
      world_(simulation.world()),
      ledger_(simulation.ledger()),
      settings_(settings),
      queue_{.name = simulation.name_on(shard), .kind = QueuePlan::kJobs, .keys = kKeys} {
  declare(settings.partitions);
  simulation.run_until("a queue is declared", [&] { return simulation.admin().is_idle(); });
  for (int i = 0; i < settings.claiming_workers + settings.plain_workers; ++i) {
    const bool claims = i < settings.claiming_workers;
    workers_.emplace_back(world_, simulation.network(), ledger_, *this,
                          fmt::format("{}-worker-{}", claims ? "claiming" : "plain", i), claims);
  }
  for (std::uint32_t i = 0; i < 2 * kKeys; ++i)
    simulation.producer().publish(queue_, "", i % kKeys);
}

void LongJobs::declare(std::uint32_t partitions) {
  world_.trace(queue_.name, fmt::format("long jobs: partitions={} single_active={}", partitions,
                                        settings_.single_active));
  v1::Request request;
  v1::QueueDeclare& declare = *request.mutable_queue_declare();
  declare.set_name(queue_.name);
  declare.set_durable(true);
  declare.set_update(true);
  auto& arguments = *declare.mutable_arguments();
  arguments["x-key-source"].set_string_value("correlation-id");
  arguments["x-message-groups"].set_bool_value(true);
  arguments["x-retry-delay"].set_int_value(300);
  if (settings_.single_active) {
    arguments["x-single-active-consumer"].set_bool_value(true);
  } else {
    arguments["x-partitions"].set_int_value(partitions);
  }
  simulation_.admin().ask(request);
}

void LongJobs::vary_within(Duration period) {
  for (std::uint32_t i = 0; i < 2 * kKeys; ++i)
    world_.after(world_.up_to(period), [this] { simulation_.producer().publish(queue_); });
  if (settings_.single_active || !world_.one_in(4)) return;
  is_resized_ = true;
  world_.after(world_.up_to(period), [this] { declare(settings_.partitions == 2 ? 4 : 2); });
}

JobRun& LongJobs::start(const LongJobWorker& worker, Ledger::MessageId message) {
  Duration time = world_.up_to(300ms);
  if (!is_finishing_ && !world_.one_in(3)) time = 1s + world_.up_to(settings_.longest_job);
  JobRun& run = runs_.emplace_back(&worker, message, world_.now(), world_.now() + time);
  world_.trace(worker.id(), fmt::format("starts #{} of {} for {} ms", message,
                                        ledger_.messages()[message].stream, time / 1ms));
  for (const JobRun& earlier : runs_) {
    // The revocation travels ahead of the redelivery.
    if (&earlier != &run && earlier.worker == &worker && earlier.message == message &&
        earlier.state == JobRun::State::kRunning && !may_have_copies(message)) {
      fail("not revoked", earlier, run);
    }
  }
  if (!world_.happened("fault") && find_rival(run) != nullptr)
    fail("two valid deliveries", *find_rival(run), run);
  return run;
}

bool LongJobs::may_end(const JobRun& run) const {
  if (world_.now() < run.due || (is_scripted() && !is_finishing_)) return false;
  return !rivals_persist_ || is_finishing_ || find_rival(run) == nullptr;
}

bool LongJobs::may_have_copies(Ledger::MessageId message) const {
  return is_resized_ && ledger_.messages()[message].allowed_copies > 1;
}

bool LongJobs::exclude_each_other(const JobRun& earlier, const JobRun& later) const {
  // One producer publishes all jobs, so a stream is a key.
  if (ledger_.messages()[earlier.message].stream != ledger_.messages()[later.message].stream)
    return false;
  return later.started < earlier.ended ||
         (earlier.message == later.message && !may_have_copies(later.message));
}

const JobRun* LongJobs::find_rival(const JobRun& run) const {
  bool is_earlier = true;
  for (const JobRun& other : runs_) {
    if (&other == &run) {
      is_earlier = false;
    } else if (other.state == JobRun::State::kRunning || other.state == JobRun::State::kProven) {
      if (is_earlier ? exclude_each_other(other, run) : exclude_each_other(run, other))
        return &other;
    }
  }
  return nullptr;
}

void LongJobs::on_proven(JobRun& run) {
  run.state = JobRun::State::kProven;
  if (run.claims > 0) world_.record("claim_succeeded");
  const JobRun* rival = find_rival(run);
  if (rival != nullptr && rival->state == JobRun::State::kProven)
    fail("two valid deliveries", *rival, run);
}

void LongJobs::finish() {
  const auto is_disputed = [this](const JobRun& run) {
    return run.state == JobRun::State::kRunning && find_rival(run) != nullptr;
  };
  simulation_.run_until("the workers of long jobs subscribe", [this] {
    return std::ranges::all_of(workers_, &LongJobWorker::is_subscribed);
  });
  const TimePoint deadline = world_.now() + 10s;
  while (world_.failure().empty()) {
    const auto run = std::ranges::find_if(runs_, is_disputed);
    if (run == runs_.end()) break;
    if (world_.now() > deadline) {
      fail("two valid deliveries", *run, *find_rival(*run));
      break;
    }
    simulation_.run_for(100ms);
  }
  is_finishing_ = true;
}

void LongJobs::check_complete() {
  std::map<Ledger::MessageId, TimePoint> first_acks;
  for (const JobRun& run : runs_) {
    if (!run.is_acked) continue;
    TimePoint& first = first_acks.try_emplace(run.message, run.ended).first->second;
    first = std::min(first, run.ended);
  }
  for (Ledger::MessageId id = 0; id < ledger_.messages().size(); ++id) {
    const Ledger::Message& message = ledger_.messages()[id];
    if (message.queue != &queue_ || !message.confirmed) continue;
    if (!first_acks.contains(id))
      return world_.fail(fmt::format("removed without its ack: #{} of {}", id, message.stream));
    for (const JobRun& run : runs_) {
      const Ledger::Message& later = ledger_.messages()[run.message];
      if (run.message > id && later.stream == message.stream && message.ordered && later.ordered &&
          run.started < first_acks[id]) {
        world_.fail(
            fmt::format("wrong order: #{} overtook #{} of {}", run.message, id, message.stream));
      }
    }
  }
}

void LongJobs::fail(std::string_view problem, const JobRun& one, const JobRun& other) {
  world_.fail(fmt::format("{}: #{} at {} and #{} at {}", problem, one.message, one.worker->id(),
                          other.message, other.worker->id()));
}

}  // namespace segue::simulation
