#pragma once

#include <gtest/gtest.h>

#include <algorithm>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/zmq/cluster_protocol.h"
#include "node/base/peer/link_server.h"
#include "node/cluster/placement/placement_controller.h"
#include "tests/fakes/capture_logger.h"
#include "tests/fakes/fake_disk_data_center.h"
#include "tests/fakes/fake_network.h"

namespace segue::node {

/// Holds the record of shard 0. Requests take effect in commit().
struct OneRecordStore final : PlacementStore {
  std::vector<v1::ShardPlacement> stored{1};
  std::vector<v1::ShardPlacement> requests;
  bool current = true;
  bool confirmed = true;

  void commit() {
    for (v1::ShardPlacement& changed : std::exchange(requests, {})) {
      if (changed.version() != stored[0].version()) continue;
      changed.set_version(changed.version() + 1);
      stored[0] = changed;
    }
  }

  void step() override {}
  const std::vector<v1::ShardPlacement>& records() const override { return stored; }
  CatalogPosition position() const override { return {1, CatalogIndex(stored[0].version() + 1)}; }
  bool is_current() const override { return current; }
  bool is_confirmed() const override { return confirmed; }
  std::string endpoint_of(const std::string& node) const override { return node; }
  void compare_and_swap(v1::ShardPlacement changed) override {
    if (current) requests.push_back(std::move(changed));
  }
};

/// Models the memory and files of shard 0 as a list of commands, which commit in poll(). Its
/// snapshot is filler that covers no command.
struct ModelShard final : ShardHost, storage::ShardCopies {
  std::optional<ShardStatus> state;
  std::optional<storage::ShardCopy> identity;
  std::vector<std::string> commands;
  std::uint64_t snapshot_bytes = 1 << 20;
  Status read_failure;
  std::size_t appends_per_poll = 1000;
  bool throttled = false;
  bool led_with_handover = false;
  int wal_reads = 0;

  void log(std::string command) {
    commands.push_back(std::move(command));
    state->last_index = LogIndex(commands.size());
  }
  void poll() {
    for (const auto& work : std::exchange(pending_, {})) work();
    while (state && state->applied < state->last_index) {
      const std::string& command = commands[state->applied.value++];
      const auto number = [&](int at) { return load_le<std::uint64_t>(&command[1 + 8 * at]); };
      state->seal.reset();
      if (command[0] == 'S') state->seal = SealCommand{number(0), number(1)};
      if (command[0] == 'E') state->epoch = number(0);
      if (listener_) listener_(entry(state->applied));
    }
  }

  std::optional<ShardStatus> status(ShardId) const override { return state; }
  std::uint64_t unstored_bytes(ShardId) const override { return 0; }
  Status open(const storage::RecoveredShard&) override {
    state.emplace();
    return {};
  }
  void close(ShardId) override { state.reset(); }
  Status append(const storage::ReplayedRecord& record) override {
    if (commands.size() - state->applied.value >= appends_per_poll)
      return {Code::kShardBlocked, "busy"};
    EXPECT_EQ(record.index, state->last_index.next());
    log(std::string(record.command.view()));
    return {};
  }
  Step prepare_to_serve(ShardId, const v1::ShardHandover*) override { return Step::kDone; }
  Status lead(ShardId, std::uint64_t epoch, const v1::ShardHandover* handover) override {
    if (!identity) identity.emplace();
    state->serving = true;
    led_with_handover = handover != nullptr;
    log(encode("E", epoch, 0));
    return {};
  }
  void begin_export(ShardId, EntryListener listener) override { listener_ = std::move(listener); }
  void end_export(ShardId) override {
    listener_ = {};
    throttled = false;
  }
  void throttle(ShardId, std::optional<v1::Throttle> cause) override {
    throttled = cause.has_value();
  }
  Result<v1::ShardHandover> seal(ShardId, const SealCommand& command) override {
    state->serving = false;
    log(encode("S", command.copy, command.record_version));
    return v1::ShardHandover();
  }

  std::uint32_t shard_count() const override { return 1; }
  void add_shards(std::uint32_t, std::function<void(Status)>) override { FAIL(); }
  std::optional<storage::ShardCopy> copy(ShardId) const override { return identity; }
  std::uint64_t bytes(ShardId) const override { return snapshot_bytes; }
  void set_copy(ShardId, std::uint64_t id, std::uint64_t version,
                std::function<void(Status)> done) override {
    identity = {id, version, false};
    pending_.push_back([done] { done({}); });
  }
  void drop(ShardId, std::uint64_t version, std::function<void(Status)> done) override {
    identity = {0, version, true};
    commands.clear();
    pending_.push_back([done] { done({}); });
  }
  void recycle(ShardId shard, std::uint64_t version, std::function<void(Status)> done) override {
    drop(shard, version, std::move(done));
  }
  void set_aside(ShardId, std::function<void(Status)>) override { ADD_FAILURE(); }
  std::shared_ptr<const std::optional<std::vector<storage::StagedFile>>> list_staged(
      ShardId) override {
    return std::make_shared<std::optional<std::vector<storage::StagedFile>>>(std::in_place);
  }
  void discard_staged(ShardId) override {}
  std::unique_ptr<storage::ShardExport> export_shard(ShardId, std::uint64_t) override {
    return std::make_unique<Stream>(*this, storage::ShardCopy());
  }
  std::unique_ptr<storage::ShardImport> import_shard(ShardId, std::uint64_t id,
                                                     std::uint64_t version) override {
    return std::make_unique<Stream>(*this, storage::ShardCopy{id, version, false});
  }

 private:
  struct Stream final : storage::ShardExport, storage::ShardImport {
    using Records = std::vector<storage::ReplayedRecord>;
    Stream(ModelShard& owner, storage::ShardCopy created) : shard(owner), imported(created) {}
    ~Stream() override { shard.pending_.clear(); }

    void continue_from(std::vector<storage::StagedFile>) override {}
    void read(std::size_t max_bytes,
              std::function<void(Result<storage::SnapshotChunk>)> done) override {
      const bool last = left == 0;
      const std::size_t size = std::min(left, max_bytes);
      left -= size;
      const storage::SnapshotChunk chunk{SharedBytes::from(std::string(size, 'c')), last ? 2u : 1u,
                                         left, last, last};
      shard.pending_.push_back([=, this] {
        if (shard.read_failure) return done(chunk);
        done(shard.read_failure);
      });
    }
    void read_log(LogIndex after, std::size_t, std::function<void(Result<Records>)> done) override {
      ++shard.wal_reads;
      shard.pending_.push_back([=, this] { done(Records{shard.entry(after.next())}); });
    }
    void write(SharedBytes, std::function<void(Status)> done) override {
      shard.pending_.push_back([done] { done({}); });
    }
    void verify(std::function<void(Status)> done) override {
      shard.pending_.push_back([done] { done({}); });
    }
    void install(std::function<void(Result<storage::RecoveredShard>)> done) override {
      shard.pending_.push_back([=, this] {
        shard.identity = imported;
        done(storage::RecoveredShard());
      });
    }

    ModelShard& shard;
    storage::ShardCopy imported;
    std::size_t left = shard.snapshot_bytes;
  };

  static std::string encode(std::string kind, std::uint64_t first, std::uint64_t second) {
    append_le(kind, first);
    append_le(kind, second);
    return kind;
  }
  storage::ReplayedRecord entry(LogIndex index) const {
    return {ShardId(0), Epoch(1), index, SharedBytes::from(commands[index.value - 1]), {}};
  }

  EntryListener listener_;
  std::vector<std::function<void()>> pending_;
};

/// Two controllers with real links. Shard 0 starts on node "a", and moves only to node "b".
class MoveWorld : public testing::Test {
 protected:
  static constexpr std::uint64_t kWindow = 256 << 10;

  struct Side final : PeerHandler {
    explicit Side(std::string name) : id(std::move(name)) {}
    void on_peer_up(PeerId, const PeerIdentity&) override {}
    void on_peer_lost(PeerId peer, const PeerIdentity&) override {
      placement->incoming().forget(peer);
    }
    Status on_peer_frame(PeerId peer, v1::PeerFrame& frame, SharedBytes bytes) override {
      placement->incoming().on_message(peer, frame.transfer(), bytes);
      return {};
    }
    bool serves() const { return shard.state && shard.state->serving; }
    bool is_sealed() const { return shard.state && shard.state->seal; }
    bool has_copy() const { return shard.identity && !shard.identity->dropped; }
    v1::ShardReport report() const { return placement->report().shards(0); }

    std::string id;
    bool disk_hangs = false;
    ModelShard shard;
    storage::FakeDiskDataCenter disk;
    FakeNetwork network;
    std::optional<LinkServer> links;
    std::optional<PlacementController> placement;
  };

  MoveWorld() {
    record.set_node("a");
    restart(a);
    restart(b);
  }

  void restart(Side& side) {
    side.shard.poll();
    side.placement.reset();
    if (side.shard.state) side.shard.state->serving = false;
    LinkServer::Options server;
    server.node_id = side.id;
    side.links.emplace(server, side.network, logger.logger()).set_handler(side);
    TransferOptions options{side.id, {}, kWindow};
    options.link.hello.set_protocol_version(kClusterProtocolVersion);
    options.link.hello.set_id(side.id);
    side.placement.emplace(
        SingleCopyContext{{options, side.shard, side.shard, side.disk,
                           [this](const std::string&) {
                             return std::make_unique<FakeNetwork::Client>(b.network);
                           },
                           [this, &side](PeerId peer, const v1::TransferStatus& status) {
                             last_reply = status;
                             side.links->send_transfer_status(peer, status);
                           },
                           clock, random, logger.logger()},
                          store},
        etcd_records);
  }

  /// Runs one loop iteration of both nodes, which takes 5 ms.
  void step() {
    clock.advance(std::chrono::milliseconds(5));
    if (store.current) store.commit();
    for (Side* side : {&a, &b}) {
      side->links->set_catalog(store.position(), clock.now());
      side->links->poll(clock.now());
      side->links->on_timers(clock.now());
      if (!side->disk_hangs) side->shard.poll();
      side->placement->step();
    }
    EXPECT_FALSE(a.serves() && b.serves());
  }
  void run_for(Duration duration) {
    for (const TimePoint end = clock.now() + duration; clock.now() < end;) step();
  }
  [[nodiscard]] bool run_until(const std::function<bool()>& done) {
    for (int i = 0; i < 4000; ++i) {
      step();
      if (done()) return true;
    }
    return false;
  }
  [[nodiscard]] bool move_completes() {
    return run_until([&] { return b.serves() && !a.has_copy(); });
  }
  void request_move(std::uint64_t bytes_per_second = 0) {
    record.mutable_move()->set_target("b");
    record.mutable_move()->set_bytes_per_second(bytes_per_second);
    record.set_version(record.version() + 1);
  }

  ManualClock clock;
  SeededRandom random{1};
  CaptureLogger logger;
  OneRecordStore store;
  PlacementRecords etcd_records{clock, random, logger.logger()};
  v1::ShardPlacement& record = store.stored[0];
  v1::TransferStatus last_reply;
  Side b{"b"};
  Side a{"a"};
};

}  // namespace segue::node
