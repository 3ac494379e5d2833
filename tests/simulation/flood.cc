#include "tests/simulation/flood.h"

#include <algorithm>
#include <deque>
#include <utility>

#include "common/base/bytes.h"
#include "tests/simulation/simulation.h"

namespace segue::simulation {

namespace {

constexpr std::uint32_t kFloodMessageBytes = 8 << 10;
constexpr std::size_t kFloodWindow = 16;

bool blocks_publishes(SimulatedNode& member) {
  return member.is_up() && member.process().memory().blocked();
}

}  // namespace

Flood::Flood(Simulation& simulation)
    : Client(simulation.world(), simulation.network(), simulation.ledger(), "flood"),
      simulation_(simulation) {}

void Flood::run_random() {
  std::deque<SimulatedNode>& nodes = simulation_.cluster().nodes();
  std::vector<std::uint64_t> room;
  while (room.size() < nodes.size()) room.push_back((3 + world_.below(3)) << 19);
  std::vector<ShardId> shards;
  do {
    shards.emplace_back(static_cast<std::uint16_t>(world_.below(Cluster::kShards)));
  } while (shards.size() < Cluster::kShards && !world_.one_in(3));
  fill(room, shards);
  if (world_.one_in(2)) {
    SimulatedNode& victim = world_.pick(nodes);
    world_.after(world_.up_to(4s), [this, &victim] { victim.crash(world_.one_in(2)); });
  }
  drain(static_cast<Drain>(world_.below(3)));
  simulation_.run_for(4s);
  expect_recovery();
}

void Flood::fill(const std::vector<std::uint64_t>& room, const std::vector<ShardId>& shards) {
  for (const char* event : {"fault", "full_disk", "flood"}) world_.record(event);
  for (const ShardId shard : shards) {
    v1::Request request;
    request.mutable_queue_declare()->set_name(queues_.emplace_back(simulation_.name_on(shard)));
    request.mutable_queue_declare()->set_durable(true);
    simulation_.ask(request);
  }
  for (std::size_t index = 0; index < room.size(); ++index)
    simulation_.cluster().nodes()[index].limit_disk(kFreeDiskLimit + room[index]);
  filling_ = true;
  confirmed_at_ = world_.now();
  simulation_.run_until("the disks are full", [this] {
    return world_.now() > confirmed_at_ + 4s &&
           std::ranges::any_of(simulation_.cluster().nodes(), blocks_publishes);
  });
  filling_ = false;
  release_deliveries();
  world_.trace(id(), "has filled the disks");
}

void Flood::drain(Drain how) {
  if (how == Drain::kDelete) return delete_queues();
  if (how == Drain::kPurge) {
    for (const std::string& queue : queues_) {
      v1::Request request;
      request.mutable_queue_purge()->set_name(queue);
      simulation_.ask(request);
    }
    return;
  }
  consuming_ = true;
  simulation_.run_until("the backlog is consumed", [this] {
    return delivered_.size() >= confirmed_.size() && std::ranges::includes(delivered_, confirmed_);
  });
}

void Flood::expect_recovery() {
  Cluster& cluster = simulation_.cluster();
  simulation_.run_until("every replica returns after a backlog", [&cluster] {
    return cluster.is_settled() && std::ranges::none_of(cluster.nodes(), blocks_publishes);
  });
  delete_queues();
  for (SimulatedNode& member : cluster.nodes()) member.limit_disk(1ull << 40);
}

void Flood::release_deliveries() {
  if (!is_open()) return;
  for (const auto& [consumer, queue] : std::exchange(subscribed_, {})) {
    v1::Request request;
    request.mutable_cancel()->set_consumer(consumer);
    call(std::move(request), [](const v1::Reply&) {});
  }
  for (v1::ClientFrame& frame : std::exchange(releases_, {})) send(std::move(frame));
}

void Flood::delete_queues() {
  consuming_ = false;
  for (const std::string& queue : std::exchange(queues_, {})) {
    v1::Request request;
    request.mutable_queue_delete()->set_name(queue);
    simulation_.ask(request);
  }
}

Duration Flood::act() {
  for (const std::string& queue : queues_) {
    const auto reads_it = [&](const auto& consumer) { return consumer.second == queue; };
    if ((filling_ || consuming_) && std::ranges::none_of(subscribed_, reads_it)) subscribe(queue);
  }
  if (!filling_) return 200ms;
  if (unconfirmed_.size() < kFloodWindow) {
    unconfirmed_[next_seq_] = world_.pick(queues_);
    publish(next_seq_++);
  }
  return 20ms;
}

void Flood::on_open() {
  subscribed_.clear();
  releases_.clear();
  for (const auto& [seq, queue] : unconfirmed_) publish(seq);
}

void Flood::publish(std::uint64_t seq) {
  v1::ClientFrame frame;
  v1::Publish& request = *frame.mutable_publish();
  request.set_first_seq(seq);
  request.set_settled_below(unconfirmed_.begin()->first);
  request.mutable_batch()->add_headers()->set_routing_key(unconfirmed_.at(seq));
  request.mutable_batch()->add_header_index(0);
  request.mutable_batch()->add_sizes(kFloodMessageBytes);
  std::string body;
  append_le(body, seq);
  body.resize(kFloodMessageBytes, 'x');
  send(std::move(frame), std::move(body));
}

void Flood::subscribe(const std::string& queue) {
  const std::uint64_t consumer = ++last_consumer_;
  subscribed_[consumer] = queue;
  v1::Request request;
  request.mutable_consume()->set_queue(queue);
  request.mutable_consume()->set_consumer(consumer);
  request.mutable_consume()->set_prefetch_count(4);
  call(std::move(request), [this, consumer](const v1::Reply& reply) {
    if (reply.has_error()) subscribed_.erase(consumer);
  });
}

void Flood::on_frame(const v1::RouterFrame& frame, std::string_view bodies) {
  if (frame.has_deliver()) acknowledge(frame.deliver(), bodies);
  if (frame.has_consumer_cancelled()) subscribed_.erase(frame.consumer_cancelled().consumer());
  const auto each = [](const v1::Range& range, const auto& visit) {
    for (std::uint64_t seq = range.first(); seq <= range.last(); ++seq) visit(seq);
  };
  for (const v1::Range& range : frame.confirm().confirmed()) {
    confirmed_at_ = world_.now();
    each(range, [this](std::uint64_t seq) {
      unconfirmed_.erase(seq);
      confirmed_.insert(seq);
    });
  }
  // A router may not know a new queue yet.
  for (const v1::Range& range : frame.confirm().unroutable())
    each(range, [this](std::uint64_t seq) { confirmed_.erase(seq); });
  for (const v1::Rejected& rejected : frame.confirm().rejected())
    each(rejected.seqs(), [this](std::uint64_t seq) { unconfirmed_.erase(seq); });
}

void Flood::acknowledge(const v1::Deliver& deliver, std::string_view bodies) {
  const std::size_t count = bodies.size() / kFloodMessageBytes;
  if (count == 0) return;
  for (std::size_t index = 0; consuming_ && index < count; ++index)
    delivered_.insert(load_le<std::uint64_t>(bodies.data() + index * kFloodMessageBytes));
  v1::ClientFrame frame;
  frame.mutable_settle()->set_consumer(deliver.consumer());
  v1::SettledTags& settled = *frame.mutable_settle()->add_settled();
  settled.mutable_tags()->set_first(deliver.first_tag());
  settled.mutable_tags()->set_last(deliver.first_tag() + count - 1);
  settled.set_outcome(consuming_ ? v1::OUTCOME_ACK : v1::OUTCOME_RELEASE);
  if (filling_) return releases_.push_back(std::move(frame));
  send(std::move(frame));
}

}  // namespace segue::simulation
