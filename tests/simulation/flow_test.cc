// Checks the promises of flow control from what AMQP clients observe. The tests whose names start
// with Delivery overload only the path from the nodes to the readers. Those that start with Publish
// overload the path from the publishers to the nodes.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <functional>
#include <vector>

#include "tests/fakes/environment.h"
#include "tests/fakes/sanitized.h"
#include "tests/simulation/flow_run.h"

namespace segue::simulation {
namespace flow_test {
namespace {

constexpr std::size_t kKiB = 1 << 10;
constexpr std::size_t kMiB = 1 << 20;
// A size in each class, which leaves room for the message's header.
constexpr std::size_t kSmall = 60 * kKiB;
constexpr std::size_t kMedium = 1000 * kKiB;
constexpr std::size_t kLarge = FlowRun::kMaxMessageBytes;

/// Runs `script` and the final checks for each seed, which also selects one of `memory_limits_mib`.
void for_each_seed(const std::vector<std::uint64_t>& memory_limits_mib,
                   const std::function<void(FlowRun&)>& script) {
  const std::uint64_t first = number_from_environment("SEGUE_SIMULATION_SEED", 1);
  const std::uint64_t count =
      number_from_environment("SEGUE_SIMULATION_SEEDS", is_soak()         ? 200
                                                        : SEGUE_SANITIZED ? 1
                                                                          : 4);
  for (std::uint64_t seed = first; seed < first + count; ++seed) {
    const std::uint64_t mib = memory_limits_mib[SeededRandom(seed).below(memory_limits_mib.size())];
    fmt::print("seed {}: the routers have {} MiB\n", seed, mib);
    FlowRun run(seed, FlowRun::layout_for(seed, mib * kMiB));
    if (run.world().failure().empty()) script(run);
    if (run.world().failure().empty()) run.drain_and_finish();
    EXPECT_TRUE(run.world().failure().empty())
        << fmt::format("\nseed {} with {} nodes and {} MiB failed: {}", seed,
                       run.cluster().nodes().size(), mib, run.world().failure());
  }
}

/// Starts a reader of a new queue that reads at once, with a consumer or with gets.
AmqpQueue start_prompt_reader(FlowRun& run, SimulatedRouter& target, ShardId shard) {
  const AmqpQueue queue = run.declare(FlowRun::kShop, shard);
  const auto prefetch = static_cast<std::uint16_t>(run.world().one_in(2) ? 0 : run.between(1, 50));
  run.start_reader(target,
                   {.queues = {queue}, .prefetch = prefetch, .gets = run.world().one_in(4)});
  return queue;
}

/// Checks that `count` small messages, ten per second, each arrive promptly.
void expect_small_messages(FlowRun& run, SimulatedRouter& target, const AmqpQueue& queue,
                           std::size_t count, const std::string& failure) {
  expect_arrival(run, target,
                 {.queue = queue,
                  .count = count,
                  .max_bytes = kSmall,
                  .window = run.between(0, 1),
                  .interval = 100ms,
                  .deadline = kPrompt,
                  .failure = failure});
}

/// Checks that a purge follows the publishes that precede it on its channel.
void expect_purge_after_publishes(FlowRun& run, SimulatedRouter& target) {
  const AmqpQueue queue = run.declare(FlowRun::kShop, run.any_shard());
  const std::size_t count = run.between(1, 10);
  AmqpPublisher& publisher = run.start_publisher(
      target, {.queue = queue, .count = count, .max_bytes = kLarge, .window = 0});
  run.run_until("a publisher has sent its messages", [&] { return publisher.is_done(); });
  publisher.call(AmqpClient::MethodId::kQueuePurge, {0, queue.name, false});
  run.run_until("a purge is answered", [&] { return !publisher.awaits_reply(); });
  if (publisher.message_count() != count) {
    run.world().fail(fmt::format("wrong order: a purge has removed {} of {} earlier publishes",
                                 publisher.message_count(), count));
  }
  run.purge(queue);  // so that the messages do not count as lost
}

/// Starts a reader that downloads one message slowly, or stalls.
void start_slow_download(FlowRun& run, ShardId shard, std::size_t bytes) {
  const AmqpQueue queue = run.declare(FlowRun::kShop, shard);
  run.fill(queue, 1, bytes);
  run.start_reader(run.busy_router(), {.queues = {queue},
                                       .gets = run.world().one_in(4),
                                       .stalls = run.world().one_in(3),
                                       .bytes_per_second = run.between(20, 100) * kKiB});
}

/// Starts `count` publishers of one message each, beside node links that have a delay.
std::vector<AmqpPublisher*> start_uploads(FlowRun& run, std::size_t count,
                                          const AmqpPublisher::Plan& plan) {
  run.stop_traffic();  // to save CPU time during the long wait
  for (SimulatedNode& member : run.cluster().nodes())
    run.network().slow_down(run.busy_router(), member, 5ms, 10min);
  std::vector<AmqpPublisher*> uploads(count);
  for (AmqpPublisher*& upload : uploads) upload = &run.start_publisher(run.busy_router(), plan);
  return uploads;
}

/// Starts random clients in both virtual hosts. Some of them stall, are killed or vanish.
void run_random_clients(FlowRun& run, SimulatedRouter& publishers_router, std::size_t publishers) {
  World& world = run.world();
  const auto maybe_end = [&](AmqpClient& client) {
    if (world.one_in(3)) world.after(world.up_to(4s), [&client] { client.kill(); });
    if (world.one_in(6)) world.after(world.up_to(4s), [&client] { client.vanish(); });
  };
  const auto any_rate = [&] { return world.one_in(2) ? 0 : run.between(500, 4000) * kKiB; };
  run.set_quota(run.between(4, 8) * kMiB);
  std::vector<AmqpQueue> queues;
  for (const char* vhost : {FlowRun::kShop, FlowRun::kShop, FlowRun::kShop, FlowRun::kTenant})
    queues.push_back(run.declare(vhost, run.any_shard()));

  for (std::size_t i = 0; i < publishers; ++i) {
    const AmqpQueue& queue = world.pick(queues);
    const std::size_t max_bytes = std::array{kSmall, kMedium, kLarge}[world.below(3)];
    const std::size_t bytes = world.one_in(2) ? max_bytes / 2 : AmqpLedger::kMinBodyBytes;
    const bool may_end = world.one_in(3);
    AmqpPublisher& publisher = run.start_publisher(
        publishers_router,
        {.queue = queue,
         .count = run.between(1, std::min<std::size_t>(200, 15 * kMiB / max_bytes)),
         .bytes = bytes,
         .max_bytes = max_bytes,
         .window = world.one_in(2) ? 0 : run.between(1, 20),
         .interval = world.one_in(2) ? 0ms : world.up_to(20ms),
         .bytes_per_second = any_rate(),
         .is_expendable = may_end || queue.vhost == FlowRun::kTenant});
    if (may_end) maybe_end(publisher);
  }
  for (std::size_t left = run.between(4, 10); left > 0; --left) {
    AmqpReader& reader = run.start_reader(
        run.busy_router(),
        {.queues = {world.pick(queues)},
         .prefetch = static_cast<std::uint16_t>(world.one_in(2) ? 0 : run.between(1, 50)),
         .gets = world.one_in(4),
         .stalls = world.one_in(5),
         .job_time = world.one_in(2) ? 0ms : world.up_to(200ms),
         .bytes_per_second = any_rate()});
    if (world.one_in(3)) world.after(world.up_to(2s), [&reader] { reader.stall(1s); });
    maybe_end(reader);
    run.run_for(world.up_to(300ms));
  }
  expect_purge_after_publishes(run, publishers_router);
  run.run_for(4s);
}

TEST(FlowSimulation, DeliveryOfALargeMessageBesideBusyWorkers) {
  for_each_seed({16, 32}, [](FlowRun& run) {
    // Each worker handles 1 MiB per second. It thus needs less than the deadline for the messages
    // that it may hold, and more for its backlog.
    constexpr std::size_t kBacklogBytes = 12 * kMiB;
    constexpr Duration kDeadline = 8s;
    const ShardId shard = run.any_shard();
    const bool has_neighbors = !run.world().one_in(4);
    std::vector<AmqpReader::Plan> workers(4);
    for (AmqpReader::Plan& worker : workers) {
      const bool is_neighbor = has_neighbors && &worker != &workers.front();
      const std::size_t bytes =
          std::array{10 * kKiB, kSmall, 300 * kKiB, 1200 * kKiB}[run.world().below(4)];
      worker.queues = {run.declare(FlowRun::kShop, is_neighbor ? shard : run.any_shard())};
      worker.job_time = 1000ms * static_cast<int>(bytes / kKiB) / 1024;
      run.fill(worker.queues.front(), kBacklogBytes / bytes, bytes);
    }
    const AmqpQueue queue = start_prompt_reader(run, run.busy_router(), shard);
    for (const AmqpReader::Plan& worker : workers) run.start_reader(run.busy_router(), worker);
    run.run_for(500ms);
    expect_arrival(run, run.quiet_router(),
                   {.queue = queue,
                    .bytes = run.between(2 * kMiB, kLarge),
                    .deadline = kDeadline,
                    .failure = "large message starves"});
    expect_small_messages(run, run.quiet_router(), queue, 3, "small message waits");
  });
}

TEST(FlowSimulation, DeliveryResumesAfterAPurge) {
  for_each_seed({32}, [](FlowRun& run) {
    const ShardId shard = run.any_shard();
    for (int i = 0; i < 4; ++i) start_slow_download(run, shard, run.between(2 * kMiB, kLarge));
    const AmqpQueue queue = start_prompt_reader(run, run.busy_router(), shard);
    const AmqpQueue other = start_prompt_reader(run, run.busy_router(), shard);
    run.fill(queue, 1, kLarge);
    run.run_for(500ms);
    run.purge(queue);
    // The other queue shows whether a delay is due to the purged message at all.
    expect_small_messages(run, run.quiet_router(), other, 3, "small message waits");
    expect_small_messages(run, run.quiet_router(), queue, 3, "wait outlasts a purge");
  });
}

TEST(FlowSimulation, DeliveryOfSmallMessagesBesideSlowDownloads) {
  for_each_seed({16, 32}, [](FlowRun& run) {
    const ShardId shard = run.any_shard();
    for (std::size_t left = run.between(4, 10); left > 0; --left) {
      start_slow_download(run, run.world().one_in(2) ? shard : run.any_shard(),
                          run.world().one_in(3) ? kMedium : run.between(2 * kMiB, kLarge));
    }
    const AmqpQueue queue = start_prompt_reader(run, run.busy_router(), shard);
    expect_small_messages(run, run.quiet_router(), queue, 20, "small message waits");
  });
}

TEST(FlowSimulation, DeliveryToAStalledReaderStopsEarly) {
  for_each_seed({64}, [](FlowRun& run) {
    const ShardId shard = run.any_shard();
    const std::size_t bytes = std::array{kSmall / 4, kMedium / 4, kLarge / 2}[run.world().below(3)];
    std::vector<AmqpQueue> queues(run.between(1, 4));
    const std::size_t count = 12 * kMiB / queues.size() / bytes;
    for (AmqpQueue& queue : queues) {
      queue = run.declare(FlowRun::kShop, shard);
      run.fill(queue, count, bytes);
    }
    const auto prefetch = static_cast<std::uint16_t>(run.world().one_in(2) ? 0 : 1000);
    run.start_reader(run.busy_router(), {.queues = queues, .prefetch = prefetch, .stalls = true});
    run.run_for(2s);
    std::size_t held = 0;
    for (const AmqpQueue& queue : queues) held += (count - run.count_ready(queue)) * bytes;
    // It may have a few MiB and one more message from each node, besides its socket's buffer.
    if (held > 5 * kMiB + bytes)
      run.world().fail(fmt::format("stalled reader holds too much: {} bytes", held));
  });
}

TEST(FlowSimulation, DeliveryClosesOnlyStalledReaders) {
  for_each_seed({16}, [](FlowRun& run) {
    run.stop_traffic();  // to save CPU time during the long wait
    const ShardId shard = run.any_shard();
    const AmqpQueue slow = run.declare(FlowRun::kShop, shard);
    run.fill(slow, 1, kMedium);
    run.start_reader(run.busy_router(), {.queues = {slow}, .bytes_per_second = 25 * kKiB});
    const AmqpQueue stalled = run.declare(FlowRun::kShop, shard);
    run.fill(stalled, 1, kLarge);
    run.start_reader(run.busy_router(), {.queues = {stalled}, .stalls = true});
    const AmqpQueue queue = run.declare(FlowRun::kShop, shard);
    run.start_reader(run.busy_router(), {.queues = {queue}});
    // At worst, the slow download takes 40 s, and only then does the stall of 30 s begin.
    expect_arrival(
        run, run.quiet_router(),
        {.queue = queue, .bytes = kLarge, .deadline = 80s, .failure = "large message starves"});
    run.run_for(5s);  // the slow reader must outlast the stalled one
  });
}

TEST(FlowSimulation, DeliveryAfterManyReadersHaveStalled) {
  for_each_seed({32}, [](FlowRun& run) {
    run.stop_traffic();  // to save CPU time during the long wait
    // The pools hold six of these messages at a time.
    constexpr int kPoolfuls = 4;
    const ShardId shard = run.any_shard();
    const AmqpQueue images = run.declare(FlowRun::kShop, shard);
    run.fill(images, 6 * kPoolfuls, kMedium);
    for (int i = 0; i < 6 * kPoolfuls; ++i)
      run.start_reader(run.busy_router(), {.queues = {images}, .prefetch = 1, .stalls = true});
    run.run_for(1s);
    const AmqpQueue queue = run.declare(FlowRun::kShop, shard);
    run.start_reader(run.busy_router(), {.queues = {queue}, .bytes_per_second = 16 * kKiB});
    // Each reader gets the time to empty its socket's buffer at this rate.
    const auto download = [](std::size_t bytes) {
      return 1s * static_cast<int>(bytes / kKiB / 16);
    };
    const Duration poolful = download(TcpConnection::kBufferBytes) + 1s;
    expect_arrival(run, run.quiet_router(),
                   {.queue = queue,
                    .bytes = kMedium,
                    .deadline = 32s + kPoolfuls * poolful + download(kMedium),
                    .failure = "dead readers leave one by one"});
  });
}

TEST(FlowSimulation, DeliveryBesideWorkersThatDoNotRead) {
  for_each_seed({64}, [](FlowRun& run) {
    constexpr std::size_t kJob = 10 * kKiB;
    const ShardId shard = run.any_shard();
    const AmqpQueue jobs = run.declare(FlowRun::kShop, shard);
    run.fill(jobs, 1200, kJob);
    for (SimulatedNode& member : run.cluster().nodes())
      run.network().slow_down(run.busy_router(), member, 5ms, 10min);
    const auto time_backlog = [&] {
      const AmqpQueue events = run.declare(FlowRun::kShop, shard);
      const AmqpPublisher& publisher = run.start_publisher(
          run.quiet_router(), {.queue = events, .count = 1000, .bytes = kJob, .window = 100});
      run.run_until("a queue is filled", [&] { return publisher.is_done(); });
      const TimePoint start = run.world().now();
      run.start_reader(run.busy_router(), {.queues = {events}});
      run.run_until("a backlog is consumed", [&] { return publisher.is_delivered(); });
      return run.world().now() - start;
    };
    const Duration alone = time_backlog();
    // Each would take a quarter of the standing credit that the others have left.
    for (int i = 0; i < 30; ++i) {
      run.start_reader(run.busy_router(), {.queues = {jobs}, .stalls = true});
      run.run_for(200ms);
    }
    // The reader spends half of this short backlog on earning its cap. Without any standing credit,
    // it takes a hundred times as long.
    if (const Duration beside = time_backlog(); beside > 25 * alone) {
      run.world().fail(fmt::format("workers slow a bystander: it took {} ms, and {} ms alone",
                                   beside / 1ms, alone / 1ms));
    }
  });
}

TEST(FlowSimulation, DeliveryBesideATenantWhoseReadersStall) {
  for_each_seed({64}, [](FlowRun& run) {
    // As with default settings, the memory of each class has room for several such messages.
    const std::array sizes{kSmall, kMedium / 4, kLarge};
    const ShardId shard = run.any_shard();
    std::vector<AmqpQueue> backlogs(run.between(6, 12));
    for (AmqpQueue& backlog : backlogs) {
      const std::size_t bytes = run.world().pick(sizes);
      backlog = run.declare(FlowRun::kTenant, run.world().one_in(2) ? shard : run.any_shard());
      run.fill(backlog, kLarge / bytes, bytes);
    }
    if (run.world().one_in(2)) run.set_quota(kMiB);
    for (const AmqpQueue& backlog : backlogs)
      run.start_reader(run.busy_router(), {.queues = {backlog}, .stalls = true});
    run.run_for(500ms);
    const AmqpQueue queue = start_prompt_reader(run, run.busy_router(), shard);
    for (const std::size_t bytes : sizes) {
      expect_arrival(run, run.quiet_router(),
                     {.queue = queue,
                      .count = 2,
                      .bytes = bytes,
                      .deadline = kPrompt,
                      .failure = "tenant delays deliveries"});
    }
  });
}

TEST(FlowSimulation, DeliveryToRandomClients) {
  for_each_seed({16, 32, 64}, [](FlowRun& run) { run_random_clients(run, run.quiet_router(), 6); });
}

TEST(FlowSimulation, PublishManyLargeMessagesAtOnce) {
  for_each_seed({16, 32}, [](FlowRun& run) {
    // Together, the uploads are as large as the router's whole memory.
    constexpr std::size_t kUploadRate = kMiB;
    const AmqpQueue queue = run.declare(FlowRun::kShop, run.any_shard());
    const AmqpQueue small = start_prompt_reader(run, run.quiet_router(), run.any_shard());
    for (std::size_t total = 0; total < run.router_memory_limit();) {
      const std::size_t bytes = run.between(2 * kMiB, kLarge);
      total += bytes;
      run.start_publisher(run.busy_router(), {.queue = queue,
                                              .bytes = bytes,
                                              .window = run.between(0, 1),
                                              .bytes_per_second = kUploadRate});
    }
    expect_small_messages(run, run.busy_router(), small, 40, "small publish waits");
  });
}

TEST(FlowSimulation, PublishTenTimesMoreUploadsThanFit) {
  for_each_seed({32}, [](FlowRun& run) {
    // The virtual host may hold 6 MiB, and each message takes 4 s.
    const std::size_t bytes = std::array{64 * kKiB, 200 * kKiB, 1200 * kKiB}[run.world().below(3)];
    const std::size_t count = std::min<std::size_t>(10 * 6 * kMiB / bytes, 220);
    const auto poolfuls = static_cast<int>(count * bytes / (6 * kMiB)) + 1;
    const AmqpQueue queue = start_prompt_reader(run, run.quiet_router(), run.any_shard());
    const auto uploads =
        start_uploads(run, count, {.queue = queue, .bytes = bytes, .bytes_per_second = bytes / 4});
    run.expect_within(poolfuls * 5s + 2s, "uploads finish one by one",
                      [&] { return std::ranges::all_of(uploads, &AmqpPublisher::is_done); });
  });
}

TEST(FlowSimulation, PublishAfterManyUploadersHaveVanished) {
  for_each_seed({32}, [](FlowRun& run) {
    constexpr int kPoolfuls = 10;
    const std::size_t bytes = std::array{300 * kKiB, 1200 * kKiB, kLarge}[run.world().below(3)];
    const AmqpQueue queue = start_prompt_reader(run, run.quiet_router(), run.any_shard());
    AmqpPublisher::Plan plan{.queue = queue, .bytes = bytes, .bytes_per_second = bytes / 10};
    plan.is_expendable = true;
    const auto uploads = start_uploads(run, kPoolfuls * 6 * kMiB / bytes, plan);
    run.run_for(5s);
    for (AmqpPublisher* upload : uploads) upload->vanish();
    plan.is_expendable = false;
    plan.deadline = 32s + kPoolfuls * 5s + 10s;
    plan.failure = "dead uploaders leave one by one";
    expect_arrival(run, run.busy_router(), plan);
  });
}

TEST(FlowSimulation, PublishBesideUploadsThatTrickle) {
  for_each_seed({32}, [](FlowRun& run) {
    const AmqpQueue queue = start_prompt_reader(run, run.quiet_router(), run.any_shard());
    std::vector<AmqpPublisher*> uploads(run.between(12, 16));
    for (AmqpPublisher*& upload : uploads) {
      upload = &run.start_publisher(
          run.busy_router(), {.queue = queue, .bytes = kLarge, .bytes_per_second = 20 * kKiB});
    }
    expect_small_messages(run, run.busy_router(), queue, 10, "small publish waits");
    expect_arrival(
        run, run.busy_router(),
        {.queue = queue, .bytes = kLarge, .deadline = kPrompt, .failure = "large publish waits"});
    for (AmqpPublisher* upload : uploads) upload->kill();
  });
}

TEST(FlowSimulation, PublishBesideAFullTenant) {
  for_each_seed({32}, [](FlowRun& run) {
    const AmqpQueue orders = run.declare(FlowRun::kShop, run.any_shard());
    run.start_reader(run.quiet_router(), {.queues = {orders}});
    // With slow syncs, the time for a burst without confirms shows how many syncs it has taken.
    const auto time_burst = [&] {
      for (SimulatedNode& member : run.cluster().nodes()) member.slow_down_disk(20ms, 1min);
      const TimePoint start = run.world().now();
      AmqpPublisher& publisher = run.start_publisher(
          run.busy_router(), {.queue = orders, .count = 300, .bytes = 10 * kKiB, .window = 0});
      run.expect_within(30s, "tenant slows publishers: a burst has not arrived",
                        [&] { return publisher.is_delivered(); });
      for (SimulatedNode& member : run.cluster().nodes()) member.slow_down_disk(0s, 0s);
      return run.world().now() - start;
    };
    const Duration alone = time_burst();

    const AmqpQueue full = run.declare(FlowRun::kTenant, run.any_shard());
    run.fill(full, 2, kLarge);
    run.set_quota(4 * kMiB);
    run.run_for(1500ms);  // for the routers to measure the usage
    const std::size_t bytes = std::array{200 * kKiB, kMedium, 2 * kMiB}[run.world().below(3)];
    for (std::size_t total = 0; total < run.router_memory_limit() / 4; total += bytes) {
      run.start_publisher(run.busy_router(),
                          {.queue = full, .bytes = bytes, .window = 0, .is_expendable = true});
    }
    run.run_for(1s);
    const Duration beside = time_burst();
    if (beside > 3 * alone + 500ms) {
      run.world().fail(fmt::format("tenant slows publishers: a burst took {} ms, and {} ms alone",
                                   beside / 1ms, alone / 1ms));
    }
  });
}

TEST(FlowSimulation, PublishFromRandomClients) {
  for_each_seed({16, 32}, [](FlowRun& run) { run_random_clients(run, run.busy_router(), 10); });
}

}  // namespace
}  // namespace flow_test
}  // namespace segue::simulation
