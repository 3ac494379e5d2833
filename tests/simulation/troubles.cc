#include "tests/simulation/troubles.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <memory>
#include <string>
#include <utility>
#include <vector>

namespace segue::simulation::troubles {

namespace {

constexpr std::size_t kKiB = 1 << 10;
constexpr std::size_t kMiB = 1 << 20;
/// An outage blocks a publisher after 30 s, and the limits on blocked ones apply 30 s later.
constexpr Duration kLongWait = 65s;

using Publishers = std::vector<AmqpPublisher*>;

bool are_done(const Publishers& publishers) {
  return std::ranges::all_of(publishers, &AmqpPublisher::is_done);
}

v1::Request durable_queue(const std::string& name) {
  v1::Request request;
  request.mutable_queue_declare()->set_name(name);
  request.mutable_queue_declare()->set_durable(true);
  return request;
}

/// Declares the queue with message groups, or changes its strict order.
void declare_groups(TenantClient& client, const std::string& queue, bool is_strict) {
  v1::Request request = durable_queue(queue);
  request.mutable_queue_declare()->set_update(true);
  auto& arguments = *request.mutable_queue_declare()->mutable_arguments();
  arguments["x-key-source"].set_string_value("correlation-id");
  arguments["x-message-groups"].set_bool_value(true);
  arguments["x-strict-order"].set_bool_value(is_strict);
  client.ask(std::move(request));
}

/// Returns a new queue with strict order, whose consumer hangs on the first of `count` messages
/// with the same key.
std::string stick_key(Stage& stage, TenantClient& client, std::size_t count) {
  std::string queue = stage.run.new_name(client.vhost(), stage.shard);
  declare_groups(client, queue, /*is_strict=*/true);
  client.hang_on(client.publish(queue, count, "stuck").front());
  client.consume(queue);
  return queue;
}

/// Checks that the messages of other keys pass the stuck one.
void expect_other_keys(Stage& stage, TenantClient& client, const std::string& queue,
                       const std::string& failure) {
  for (int key = 0; key < 5; ++key) {
    const auto last = client.publish(queue, 4, std::to_string(key)).back();
    stage.run.expect_within(kPrompt, failure,
                            [&] { return stage.run.messages().is_delivered(last); });
  }
}

struct Window {
  std::string queue;
  TenantClient::MessageIds messages;
};

/// Returns a new queue that remembers the deduplication ids of `count` messages.
Window fill_window(Stage& stage, TenantClient& client, std::size_t count) {
  const std::string queue = stage.run.new_name(client.vhost(), stage.shard);
  v1::Request request = durable_queue(queue);
  auto& arguments = *request.mutable_queue_declare()->mutable_arguments();
  arguments["x-deduplication-window"].set_int_value(1h / 1ms);
  client.ask(std::move(request));
  return {queue, client.publish(queue, count)};
}

/// Repeats the window's messages, and checks that none is enqueued again.
void expect_full_window(Stage& stage, TenantClient& client, const Window& window,
                        const std::string& failure) {
  stage.run.run_for(1s);  // for the node to evict ids
  client.send_messages(window.queue, window.messages);
  if (const auto ready = client.count_ready(window.queue); ready != window.messages.size()) {
    stage.run.world().fail(fmt::format("{}: {} has {} messages with {} ids", failure, window.queue,
                                       ready, window.messages.size()));
  }
}

/// Returns a new queue on the stage's shard, which has a prompt reader.
AmqpQueue consumed_queue(Stage& stage, const char* vhost) {
  AmqpQueue queue = stage.run.declare(vhost, stage.shard);
  stage.run.start_reader(stage.run.quiet_router(), {.queues = {queue}});
  return queue;
}

/// Checks that a new connection can publish a message of each size class promptly.
void expect_every_size(Stage& stage, const AmqpQueue& queue, Duration deadline,
                       const std::string& failure) {
  const std::size_t largest = stage.run.cluster().config().limits.max_message_bytes;
  for (const std::size_t bytes : {60 * kKiB, 1000 * kKiB, FlowRun::kMaxMessageBytes}) {
    if (bytes > largest) return;
    expect_arrival(stage.run, stage.run.busy_router(),
                   {.queue = queue,
                    .bytes = bytes,
                    .window = stage.run.between(0, 1),
                    .deadline = deadline,
                    .failure = failure});
  }
}

/// Returns a check that lets the publishes wait from now on for kLongWait, and then tries the shop.
std::function<void()> outlast_timeouts(Stage& stage) {
  return [&stage, end = stage.run.world().now() + kLongWait] {
    // One call may not run for longer than a minute.
    while (stage.run.world().now() < end && stage.run.world().failure().empty())
      stage.run.run_for(1s);
    expect_every_size(stage, consumed_queue(stage, FlowRun::kShop), kPrompt, "tenant delays shop");
  };
}

/// Starts publishers to the stalled queue. The run fails if one is closed or loses a message.
Publishers start_waiting(Stage& stage, std::size_t count, std::size_t messages, std::size_t bytes) {
  SEGUE_CHECK(!stage.stalled.name.empty());
  Publishers publishers(count);
  for (AmqpPublisher*& publisher : publishers) {
    publisher = &stage.run.start_publisher(
        stage.run.busy_router(),
        {.queue = stage.stalled, .count = messages, .bytes = bytes, .window = 0});
  }
  return publishers;
}

/// Lets at least `count` publishers with this plan send a few messages without confirms, and leave.
void publish_and_leave(FlowRun& run, std::size_t count, AmqpPublisher::Plan plan) {
  SEGUE_CHECK(!plan.queue.name.empty());
  Publishers scripts(20);
  plan.window = 0;
  plan.bytes = 200;  // so little that the router reads all messages at once
  for (std::size_t started = 0; started < count; started += scripts.size()) {
    plan.count = run.between(1, 5);
    for (AmqpPublisher*& script : scripts) script = &run.start_publisher(run.busy_router(), plan);
    run.expect_within(kPrompt, "no progress: a publisher cannot connect",
                      [&] { return are_done(scripts); });
    run.run_for(100ms + run.world().up_to(200ms));
    for (AmqpPublisher* script : scripts) script->kill();
  }
}

/// Returns the time for a burst without confirms. With slow syncs, it shows their number.
Duration time_burst(Stage& stage, const AmqpQueue& queue) {
  FlowRun& run = stage.run;
  for (SimulatedNode& member : run.cluster().nodes()) member.slow_down_disk(100ms, 1min);
  const TimePoint start = run.world().now();
  const AmqpPublisher& publisher = run.start_publisher(
      run.busy_router(), {.queue = queue, .count = 300, .bytes = kKiB, .window = 0});
  run.run_until("a burst arrives", [&] { return publisher.is_delivered(); });
  for (SimulatedNode& member : run.cluster().nodes()) member.slow_down_disk(0s, 0s);
  return run.world().now() - start;
}

/// Leaves `room` bytes above `free_disk_limit` on each disk, and publishes more than that to a new
/// queue. Checks that the queue has stored `least` bytes.
Trouble overfill(Stage& stage, std::size_t room, std::size_t least) {
  constexpr std::size_t kBytes = 60 * kKiB;
  const std::size_t count = room / kBytes * 9 / 8;
  constexpr Duration kInterval = 15ms;
  FlowRun& run = stage.run;
  const StorageConfig& storage = run.cluster().config().storage;
  for (const char* event : {"fault", "full_disk"}) run.world().record(event);
  for (SimulatedNode& member : run.cluster().nodes())
    member.limit_disk(storage.free_disk_limit + room);
  const AmqpQueue backlog = stage.stalled = run.declare(FlowRun::kTenant, stage.shard);
  const bool confirms = run.world().one_in(2);
  const AmqpPublisher& publisher =
      run.start_publisher(run.busy_router(), {.queue = backlog,
                                              .count = count,
                                              .bytes = kBytes,
                                              .window = confirms ? 8u : 0u,
                                              .interval = kInterval,
                                              .is_expendable = confirms});
  run.run_for(kInterval * static_cast<int>(count) + 5s);
  const std::uint64_t stored = run.count_ready(backlog) * kBytes;
  run.world().trace(backlog.name, fmt::format("has stopped at {} bytes", stored));
  // The WAL may have one file less than at the start.
  if (stored < least || stored > room + storage.wal_file_bytes)
    run.world().fail(fmt::format("backlog stops too early or late: at {} bytes", stored));

  return {.end = [&run, &publisher, backlog] {
    run.start_reader(run.quiet_router(), {.queues = {backlog}});
    run.expect_within(1min, "no progress: a stopped queue is not drained",
                      [&] { return publisher.is_done() && run.count_ready(backlog) == 0; });
    expect_arrival(run, run.busy_router(),
                   {.queue = backlog,
                    .window = 0,
                    .deadline = 10s,
                    .failure = "no progress: a drained queue stays stopped"});
  }};
}

/// The time that each slow upload takes once the router reads it.
constexpr Duration kUploadTime = 8s;

AmqpPublisher* start_slow_upload(FlowRun& run, const AmqpQueue& queue, std::size_t bytes) {
  return &run.start_publisher(
      run.busy_router(),
      {.queue = queue, .bytes = bytes, .bytes_per_second = bytes / (kUploadTime / 1s)});
}

/// Slow uploads that keep arriving a little faster than they can finish.
struct Crowd {
  static constexpr std::size_t kBytes = 1100 * kKiB;

  AmqpQueue queue;
  Duration interval{};
  Publishers uploads = {};
  bool has_ended = false;
};

void grow_crowd(FlowRun& run, const std::shared_ptr<Crowd>& crowd) {
  if (crowd->has_ended) return;
  crowd->uploads.push_back(start_slow_upload(run, crowd->queue, Crowd::kBytes));
  if (run.world().one_in(3))
    crowd->uploads.push_back(start_slow_upload(run, crowd->queue, run.between(130, 400) * kKiB));
  // Do not use up the router's sessions.
  for (AmqpPublisher* upload : crowd->uploads) {
    if (upload->is_done()) upload->kill();
  }
  run.world().after(crowd->interval, [&run, crowd] { grow_crowd(run, crowd); });
}

}  // namespace

Trouble stick_keys(Stage& stage) {
  // The pool has room for 52,000 skipped messages. Any queue may skip 10,000.
  FlowRun& run = stage.run;
  std::vector queues{stick_key(stage, stage.tenant, run.between(40'000, 48'000))};
  expect_other_keys(stage, stage.tenant, queues.front(), "pool is left unused: by the lookahead");
  for (std::size_t left = run.between(1, 2); left > 0; --left)
    queues.push_back(stick_key(stage, stage.tenant, 15'000));
  run.run_for(1s);
  const std::string orders = stick_key(stage, stage.shop, run.between(11'000, 13'000));
  return {.check = [&stage,
                    orders] { expect_other_keys(stage, stage.shop, orders, "short lookahead"); },
          .end =
              [&stage, queues, orders] {
                // With strict order, each message would take a round trip.
                for (const std::string& queue : queues) declare_groups(stage.tenant, queue, false);
                declare_groups(stage.shop, orders, false);
                stage.tenant.finish_hung_jobs();
                stage.shop.finish_hung_jobs();
              }};
}

Trouble fill_windows(Stage& stage) {
  // The pool has room for 119,000 ids. The shop has the largest window, but a tenth of the pool.
  constexpr std::size_t kIds = 4000;
  const bool is_shop_first = stage.run.world().one_in(2);
  const auto start_shop = [&stage] { return fill_window(stage, stage.shop, 3 * kIds); };
  Window payments = is_shop_first ? start_shop() : Window();
  std::vector<Window> windows;
  while (windows.size() < 24) windows.push_back(fill_window(stage, stage.tenant, kIds));
  expect_full_window(stage, stage.tenant, windows.front(), "pool is left unused: by the windows");
  while (windows.size() < 32) windows.push_back(fill_window(stage, stage.tenant, kIds));
  if (!is_shop_first) payments = start_shop();
  return {.check = [&stage,
                    payments] { expect_full_window(stage, stage.shop, payments, "short window"); },
          .end =
              [&stage, windows, payments] {
                for (const Window& window : windows) stage.tenant.consume(window.queue);
                stage.shop.consume(payments.queue);
              }};
}

Trouble reserve_messages(Stage& stage) {
  constexpr std::size_t kMessages = 100;
  std::array<v1::TakeMessages, 2> takes;
  for (v1::TakeMessages& take : takes) {
    take.set_queue(stage.run.new_name(FlowRun::kTenant, stage.shard));
    stage.tenant.ask(durable_queue(take.queue()));
    stage.tenant.publish(take.queue(), kMessages, "any");
    v1::Request request;
    request.mutable_browse()->set_queue(take.queue());
    const v1::BrowseOk page = stage.tenant.ask(request).browse_ok();
    take.set_lane(page.lane());
    take.set_generation(page.generation());
    *take.mutable_positions() = page.positions();
  }
  // Reserves `count` messages, and checks that the session's earlier reservations have ended.
  const auto reserve = [&stage, takes](std::size_t count) {
    World& world = stage.run.world();
    if (!world.failure().empty()) return;
    v1::Request request;
    v1::TakeMessages& take = *request.mutable_take_messages() = world.pick(takes);
    take.set_reservation(world.random().next_u64());
    v1::Range& range = *take.mutable_positions(0);
    range.set_first(range.first() + world.below(kMessages - count));
    range.set_last(range.first() + count - 1);
    if (count == 0) take.clear_positions();
    stage.tenant.ask(request);
    std::uint64_t held = takes.size() * kMessages;
    for (const v1::TakeMessages& one : takes) held -= stage.tenant.count_ready(one.queue());
    if (held != count)
      world.fail(fmt::format("reservations accumulate: {} messages instead of {}", held, count));
  };
  for (int i = 0; i < 50; ++i) reserve(stage.run.between(1, 10));
  return {.end = [&stage, takes, reserve] {
    reserve(0);
    for (const v1::TakeMessages& take : takes) stage.tenant.consume(take.queue());
  }};
}

void scale_down_storage(ClusterConfig& config) {
  constexpr std::uint64_t kScale = 128;
  const StorageConfig defaults;
  config.storage.wal_file_bytes = defaults.wal_file_bytes / kScale;
  config.storage.wal_reserve_bytes = defaults.wal_reserve_bytes / kScale;
  config.storage.segment_bytes = defaults.segment_bytes / kScale;
  config.storage.checkpoint_wal_bytes = defaults.checkpoint_wal_bytes / kScale;
  config.storage.free_disk_limit = defaults.free_disk_limit / kScale;
  config.gc.min_bytes = GcConfig().min_bytes / kScale;
  config.gc.min_messages = GcConfig().min_messages / kScale;
  config.limits.max_message_bytes = LimitsConfig().max_message_bytes / kScale;
  config.limits.max_frame_bytes = LimitsConfig().max_frame_bytes / kScale;
}

Trouble fill_disks(Stage& stage) {
  return overfill(stage, 40 * kMiB, /*least=*/20 * kMiB);
}

Trouble fill_large_disks(Stage& stage) {
  constexpr std::size_t kRoom = 160 * kMiB;
  return overfill(stage, kRoom, /*least=*/kRoom / 10 * 9);
}

Trouble fill_quota(Stage& stage) {
  FlowRun& run = stage.run;
  stage.stalled = run.declare(FlowRun::kTenant, stage.shard);
  run.fill(stage.stalled, 20, 60 * kKiB);
  run.set_quota(kMiB);
  run.run_for(1500ms);  // for the routers to measure the usage
  return {.end = [&run] { run.set_quota(1 << 30); }};
}

Trouble lose_node(Stage& stage) {
  FlowRun& run = stage.run;
  Cluster& cluster = run.cluster();
  ShardId shard = run.any_shard();
  while (cluster.owner(shard) == cluster.owner(stage.shard) ||
         cluster.owner(shard)->id() == cluster.config().catalog_leader)
    shard = run.any_shard();
  SimulatedNode& lost = *cluster.owner(shard);
  stage.stalled = run.declare(FlowRun::kTenant, shard);
  stage.stalled_orders = run.declare(FlowRun::kShop, shard);
  run.world().record("fault");
  lost.keep_down(1h);
  lost.crash(run.world().one_in(2));
  return {.end = [&lost] { lost.keep_down(0s); }};
}

Trouble block_small_messages(Stage& stage) {
  const std::size_t count = stage.run.between(60, 100);
  // By default, the router's budget is as large as the WAL of one checkpoint. Keep that proportion
  // to scaled-down storage, which all these messages reach at once when their wait ends.
  const std::uint64_t total = std::min(stage.run.router_memory_limit() / 2,
                                       stage.run.cluster().config().storage.checkpoint_wal_bytes);
  const std::size_t bytes = std::min<std::size_t>(total / count, stage.run.between(10, 60) * kKiB);
  start_waiting(stage, count, total / count / bytes + 1, bytes);
  return {.check = outlast_timeouts(stage)};
}

Trouble block_large_messages(Stage& stage) {
  const std::array sizes{300 * kKiB, 1200 * kKiB, FlowRun::kMaxMessageBytes};
  const std::size_t bytes = stage.run.world().pick(sizes);
  start_waiting(stage, stage.run.router_memory_limit() / 2 / bytes, 2, bytes);
  return {.check = outlast_timeouts(stage)};
}

Trouble block_beside_bursts(Stage& stage) {
  std::vector<std::pair<AmqpQueue, Duration>> alone;
  for (const char* vhost : {FlowRun::kShop, FlowRun::kTenant}) {
    const AmqpQueue queue = consumed_queue(stage, vhost);
    alone.emplace_back(queue, time_burst(stage, queue));
  }
  start_waiting(stage, 80, 1, stage.run.router_memory_limit() / 512);
  return {.check = [&stage, alone, outlast = outlast_timeouts(stage)] {
    outlast();
    for (const auto& [queue, usual] : alone) {
      if (const Duration beside = time_burst(stage, queue); beside > 3 * usual) {
        stage.run.world().fail(fmt::format("bystander loses its batches: {} took {} ms, not {} ms",
                                           queue.name, beside / 1ms, usual / 1ms));
      }
    }
  }};
}

Trouble block_a_channel(Stage& stage) {
  FlowRun& run = stage.run;
  const AmqpQueue healthy = run.declare(FlowRun::kTenant, stage.shard);
  AmqpPublisher& channel = *start_waiting(stage, 1, 1, 100).front();
  run.run_until("a publisher has sent its message", [&] { return channel.is_done(); });
  channel.call(AmqpClient::MethodId::kQueueDeclare,
               {0, healthy.name, false, /*durable=*/true, false, false, false, ""});
  run.expect_within(kPrompt, "method waits for another queue",
                    [&] { return !channel.awaits_reply(); });
  channel.call(AmqpClient::MethodId::kQueuePurge, {0, stage.stalled.name, false});
  return {.check = outlast_timeouts(stage), .end = [&stage, &channel] {
            stage.run.run_until("a purge is answered", [&] { return !channel.awaits_reply(); });
            if (channel.message_count() != 1)
              stage.run.world().fail("wrong order: a purge has overtaken a waiting publish");
            stage.run.purge(stage.stalled);  // so that the message does not count as lost
          }};
}

Trouble leave_while_waiting(Stage& stage) {
  const std::size_t sessions = stage.run.cluster().config().limits.max_sessions;
  publish_and_leave(stage.run, sessions + sessions / 8, {.queue = stage.stalled});
  return {.check = outlast_timeouts(stage)};
}

Trouble leave_in_crowds(Stage& stage) {
  const std::size_t pool = stage.run.router_memory_limit() / 8;
  publish_and_leave(stage.run, pool / (8 * kKiB), {.queue = stage.stalled, .is_expendable = true});
  publish_and_leave(stage.run, 40, {.queue = stage.stalled_orders});
  return {.check = outlast_timeouts(stage)};
}

Trouble upload_slowly(Stage& stage) {
  constexpr std::size_t kPoolfuls = 4;
  FlowRun& run = stage.run;
  const AmqpQueue photos = consumed_queue(stage, FlowRun::kTenant);
  const AmqpQueue orders = consumed_queue(stage, FlowRun::kShop);
  const std::size_t share = run.router_memory_limit() / 16 * 3;  // of the pool for large uploads
  const std::size_t fitting = share / Crowd::kBytes;
  const auto crowd = std::make_shared<Crowd>(photos, kUploadTime / static_cast<int>(fitting + 2));
  while (crowd->uploads.size() < fitting + 2)
    crowd->uploads.push_back(start_slow_upload(run, photos, Crowd::kBytes));
  grow_crowd(run, crowd);
  run.run_for(2s);
  Publishers largest(kPoolfuls * share / FlowRun::kMaxMessageBytes);
  for (AmqpPublisher*& upload : largest)
    upload = start_slow_upload(run, photos, FlowRun::kMaxMessageBytes);
  // Two poolfuls of the crowd have come before them, and one more allows for unused memory.
  const TimePoint end = run.world().now() + (kUploadTime + 1s) * static_cast<int>(kPoolfuls + 3);
  run.run_for(2s);

  expect_every_size(stage, orders, kPrompt, "tenant delays shop");
  expect_every_size(stage, photos, 2 * kPrompt, "fast upload waits behind slow ones");
  return {.check =
              [&run, largest, end] {
                run.expect_within(end - run.world().now(), "large uploads starve",
                                  [&] { return are_done(largest); });
              },
          .end =
              [crowd] {
                crowd->has_ended = true;
                for (AmqpPublisher* upload : crowd->uploads) upload->kill();
              }};
}

}  // namespace segue::simulation::troubles
