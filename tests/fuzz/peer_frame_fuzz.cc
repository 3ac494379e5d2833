// Fuzzes a node's queues with peer messages. The input is a sequence of items: u8 kind, u16 size, a
// serialized message of that kind, u16 size, bodies. Sizes are little-endian.
#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "node/shards/host/memory_data_center.h"
#include "node/shards/host/shard_host.h"
#include "tests/fakes/fake_disk_data_center.h"
#include "tests/fakes/manual_clock.h"

namespace {

using namespace segue;
using node::PeerId;

constexpr std::uint64_t kMaxItems = 64;

class Output final : public node::PeerOutput {
 public:
  void confirm(PeerId, v1::ShardConfirm) override {}
  void deliver(PeerId, v1::NodeDelivery delivery, std::vector<SharedBytes> bodies) override {
    check(delivery, bodies);
  }
  void consumer_event(PeerId, v1::ConsumerEvent) override {}
  void queue_reply(PeerId, v1::QueueReply reply, std::vector<SharedBytes> bodies) override {
    if (reply.has_delivery()) check(reply.delivery(), bodies);
  }
  void catalog_reply(PeerId, v1::CatalogReply) override {}
  void catalog_feed(PeerId, v1::CatalogFeed) override {}

 private:
  // Deliveries must be well-formed regardless of the input.
  static void check(const v1::NodeDelivery& delivery, const std::vector<SharedBytes>& bodies) {
    std::uint64_t size = 0;
    for (const SharedBytes& body : bodies) size += body.size();
    SEGUE_CHECK(size == delivery.body_bytes());
    // RawMessageBatch leaves message headers unparsed. They may be malformed, because the node
    // passes them through without validating them.
    v1::RawMessageBatch outer;
    SEGUE_CHECK(outer.ParseFromString(delivery.batch()) && outer.headers_size() == 1);
    v1::RawMessageBatch batch;
    SEGUE_CHECK(batch.ParseFromString(outer.headers(0)));
    SEGUE_CHECK(batch.sizes_size() == static_cast<int>(delivery.count()));
  }
};

std::string_view take(std::string_view& rest) {
  if (rest.size() < 2) {
    rest = {};
    return {};
  }
  const std::size_t size =
      std::min<std::size_t>(load_le<std::uint16_t>(rest.data()), rest.size() - 2);
  const std::string_view chunk = rest.substr(2, size);
  rest.remove_prefix(2 + size);
  return chunk;
}

template <typename Message>
bool parse(Message& message, std::string_view bytes) {
  return message.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
}

/// Names the peer, because a node keeps the deliveries of a lost link only for a known router.
void connect_router(node::MemoryDataCenter& host, PeerId peer) {
  host.on_peer_up(peer, {v1::PEER_KIND_ROUTER, "r" + std::to_string(peer.value), 1});
}

void dispatch_item(node::MemoryDataCenter& host, std::uint8_t kind, std::string_view message,
                   std::string_view bodies) {
  const PeerId peer{1u + kind / 128};
  switch (kind % 5) {
    case 0: {
      v1::ShardPublish publish;
      if (parse(publish, message))
        host.on_publish(peer, publish, SharedBytes::from(std::string(bodies)));
      break;
    }
    case 1: {
      v1::ConsumerCommand command;
      if (parse(command, message)) host.on_consumer_command(peer, command);
      break;
    }
    case 2: {
      v1::PeerSettle settle;
      if (parse(settle, message)) host.on_settle(peer, settle);
      break;
    }
    case 3: {
      v1::QueueRequest request;
      if (parse(request, message)) host.on_queue_request(peer, request);
      break;
    }
    default:
      host.on_peer_lost(peer);
      connect_router(host, peer);
  }
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* bytes, std::size_t size) {
  std::string_view rest(reinterpret_cast<const char*>(bytes), size);
  ManualClock clock;
  Output output;
  storage::FakeDiskDataCenter disk;
  Logger log(null_log_sink(), clock, {LogLevel::kOff, 0});
  node::MemoryDataCenter host({}, output, log, [](QueueId) {});
  const Status status = disk.restart(
      [&](storage::DiskDataCenter& center, const std::vector<storage::RecoveredShard>& shards) {
        return host.restore(center, shards);
      },
      [&](const storage::ReplayedRecord& record) { return host.replay(record); });
  SEGUE_CHECK(status.is_ok());
  host.start({{ShardId{3}, LogIndex{0}}}, clock.now(), clock.wall_ms());
  SEGUE_CHECK(host.shards().lead(ShardId{3}, 0, nullptr).is_ok());
  for (std::uint64_t id = 1; id <= 2; ++id) {
    v1::QueueDefinition definition;
    definition.set_id(id);
    definition.set_name("q");
    definition.set_shard(3);
    definition.set_durable(id == 1);
    host.add_queue(definition);
  }
  host.end_of_catalog_load();
  for (const PeerId peer : {PeerId{1}, PeerId{2}}) connect_router(host, peer);
  for (std::uint64_t items = 0; !rest.empty() && items < kMaxItems; ++items) {
    const auto kind = static_cast<std::uint8_t>(rest[0]);
    rest.remove_prefix(1);
    const std::string_view message = take(rest);
    dispatch_item(host, kind, message, take(rest));
    host.end_iteration(clock.now(), clock.wall_ms());
    disk.flush();
    for (const storage::Committed& committed : disk.poll())
      host.on_committed(committed.shard, committed.up_to);
    if (kind % 7 == 0) {
      clock.advance(std::chrono::seconds(1));
      host.on_tick(clock.now(), clock.wall_ms());
    }
  }
  return 0;
}
