#include "tests/simulation/flow_run.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "common/base/sharding.h"

namespace segue::simulation {

Layout FlowRun::layout_for(std::uint64_t seed, std::uint64_t router_memory_limit) {
  const std::array<std::size_t, 4> nodes{2 + SeededRandom(~seed).below(6), 1, 3, 8};
  Layout layout{.nodes = nodes[seed % nodes.size()], .memory_limit = 256 << 20};
  if (layout.nodes >= 3 && seed % 3 == 1) layout.factor = 3;
  layout.adjust_config = [router_memory_limit](ClusterConfig& config) {
    for (RouterConfig& entry : config.routers) entry.memory_limit = router_memory_limit;
    config.limits.max_message_bytes = FlowRun::kMaxMessageBytes;
    config.limits.max_frame_bytes = FlowRun::kMaxMessageBytes + (512 << 10);
    // The files must hold the largest frame. Checkpoints and compaction would only cost CPU time.
    config.storage.wal_file_bytes = config.storage.segment_bytes = 4 << 20;
    config.storage.checkpoint_wal_bytes = StorageConfig().checkpoint_wal_bytes;
    config.storage.checkpoint_interval = StorageConfig().checkpoint_interval;
    config.gc = {};
    config.timeouts.request = TimeoutsConfig().request;
  };
  return layout;
}

FlowRun::FlowRun(std::uint64_t seed, const Layout& layout)
    : Simulation(seed, layout),
      router_memory_limit_(cluster().config().routers.front().memory_limit) {
  settle();
  v1::VhostDefinition shop;
  shop.set_name(kShop);
  declare_vhost(shop);
  set_quota(1 << 30);
  for (const std::string vhost : {kShop, kTenant}) {
    const AmqpClient& client =
        admins_.try_emplace(vhost, world(), quiet_router(), "admin-" + vhost, vhost).first->second;
    run_until("an AMQP connection opens", [&] { return client.is_open(); });
  }
  watch_memory();
}

void FlowRun::declare_vhost(const v1::VhostDefinition& definition) {
  v1::Request request;
  *request.mutable_vhost_declare()->mutable_vhost() = definition;
  request.mutable_vhost_declare()->set_update(true);
  ask(request);
  run_for(100ms);  // for the catalog to reach both routers
}

void FlowRun::set_quota(std::uint64_t bytes) {
  v1::VhostDefinition tenant;
  tenant.set_name(kTenant);
  tenant.set_max_bytes(bytes);
  declare_vhost(tenant);
}

std::uint64_t FlowRun::call(const AmqpQueue& queue, AmqpClient::MethodId method,
                            AmqpClient::Arguments arguments) {
  AmqpClient& client = admins_.at(queue.vhost);
  client.call(method, arguments);
  run_until("an AMQP call is answered", [&] { return !client.awaits_reply(); });
  return client.message_count();
}

std::string FlowRun::new_name(const std::string& vhost, ShardId shard) {
  while (true) {
    std::string name = fmt::format("{}{}-{}", vhost, shard.value, ++queue_names_);
    if (shard_of(vhost, name, Cluster::kShards) == shard) return name;
  }
}

AmqpQueue FlowRun::declare(const std::string& vhost, ShardId shard) {
  const AmqpQueue queue{vhost, new_name(vhost, shard)};
  count_ready(queue);
  run_for(30ms);  // for the catalog to reach the other router
  return declared_[vhost].emplace_back(queue);
}

std::uint64_t FlowRun::count_ready(const AmqpQueue& queue) {
  return call(queue, AmqpClient::MethodId::kQueueDeclare,
              {0, queue.name, false, /*durable=*/true, false, false, false, ""});
}

void FlowRun::purge(const AmqpQueue& queue) {
  messages_.on_purged(queue.name);
  call(queue, AmqpClient::MethodId::kQueuePurge, {0, queue.name, false});
}

void FlowRun::fill(const AmqpQueue& queue, std::size_t count, std::size_t bytes) {
  AmqpPublisher& publisher = start_publisher(
      quiet_router(),
      {.queue = queue, .count = count, .bytes = bytes, .window = 1 + (1 << 20) / bytes});
  run_until("a queue is filled", [&] { return publisher.is_done(); });
  publisher.kill();
}

AmqpPublisher& FlowRun::start_publisher(SimulatedRouter& target, const AmqpPublisher::Plan& plan) {
  const std::string name = fmt::format("publisher{}", publishers_.size() + 1);
  world().trace(name, fmt::format("starts on {}: queue={} count={} window={} bytes_per_second={}",
                                  target.id(), plan.queue.name, plan.count, plan.window,
                                  plan.bytes_per_second));
  return publishers_.emplace_back(world(), target, messages_, name, plan);
}

AmqpReader& FlowRun::start_reader(SimulatedRouter& target, const AmqpReader::Plan& plan) {
  const std::string name = fmt::format("reader{}", readers_.size() + 1);
  world().trace(name, fmt::format("starts on {}: queue={} prefetch={} gets={} stalls={} job_ms={} "
                                  "bytes_per_second={}",
                                  target.id(), plan.queues.at(0).name, plan.prefetch, plan.gets,
                                  plan.stalls, plan.job_time / 1ms, plan.bytes_per_second));
  return readers_.emplace_back(world(), target, messages_, name, plan);
}

void FlowRun::expect_within(Duration limit, const std::string& failure,
                            const std::function<bool()>& done) {
  const TimePoint end = world().now() + limit;
  while (world().failure().empty() && !done()) {
    if (world().now() > end)
      return world().fail(fmt::format("{}, after {} ms", failure, limit / 1ms));
    world().run_next();
  }
}

void FlowRun::watch_memory() {
  for (SimulatedRouter& one : cluster().routers()) {
    // The sessions' budget is half of the limit. The process needs at least the last eighth.
    const std::uint64_t bytes = one.process().session_bytes();
    if (bytes <= router_memory_limit_ / 8 * 7) continue;
    world().fail(
        fmt::format("too much memory: the sessions of {} hold {} bytes, with a limit of {}",
                    one.id(), bytes, router_memory_limit_));
  }
  world().after(25ms, [this] { watch_memory(); });
}

bool FlowRun::is_memory_returned() {
  // The native clients stay connected, but are idle.
  constexpr std::uint64_t kNativeSessionBytes = 16 << 10;
  return std::ranges::all_of(cluster().routers(), [](SimulatedRouter& one) {
    return one.process().socket_count() == 0 && one.process().delivery_bytes() == 0 &&
           one.process().upload_bytes() == 0 &&
           one.process().session_bytes() <= kNativeSessionBytes;
  });
}

void FlowRun::drain_and_finish() {
  world().trace("flow", "drains the queues");
  for (AmqpReader& reader : readers_) reader.kill();
  for (const auto& [vhost, queues] : declared_) start_reader(busy_router(), {.queues = queues});
  expect_within(1min, "no progress: a publisher waits although its queue is consumed",
                [this] { return std::ranges::all_of(publishers_, &AmqpPublisher::is_done); });
  const TimePoint end = world().now() + 50s;
  run_until("time passes", [&] { return messages_.outstanding().empty() || world().now() > end; });
  if (!messages_.outstanding().empty())
    world().fail("loss or deadlock: " + messages_.describe(*messages_.outstanding().begin()));

  // A publish whose session has ended may still wait for the quota.
  set_quota(1 << 30);
  for (AmqpReader& reader : readers_) reader.kill();
  for (AmqpPublisher& publisher : publishers_) publisher.kill();
  for (auto& [vhost, client] : admins_) client.kill();
  finish();
  expect_within(20s, "memory is not returned: all AMQP sessions have ended",
                [this] { return is_memory_returned(); });
}

void expect_arrival(FlowRun& run, SimulatedRouter& target, const AmqpPublisher::Plan& plan) {
  const AmqpPublisher& publisher = run.start_publisher(target, plan);
  const Duration limit = kPrompt + (plan.deadline + plan.interval) * static_cast<int>(plan.count);
  run.expect_within(limit, plan.failure + ": the publisher cannot send",
                    [&] { return publisher.is_delivered(); });
}

}  // namespace segue::simulation
