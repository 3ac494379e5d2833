#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/ids.h"
#include "tests/simulation/client.h"

namespace segue::simulation {

class Simulation;

/// Fills finite disks with a backlog of large messages, and removes the backlog again. The disks
/// keep their size meanwhile, so only the nodes themselves can free space.
class Flood final : public Client {
 public:
  enum class Drain { kConsume, kPurge, kDelete };

  /// The settings that a flooded cluster needs. The limit must leave room for a checkpoint, and for
  /// the messages that arrive before a node has noticed that its disk is full.
  static constexpr std::uint64_t kFreeDiskLimit = 1 << 20;
  static constexpr std::uint64_t kCheckpointWalBytes = 256 << 10;

  explicit Flood(Simulation& simulation);

  /// Takes all the steps below with random disk sizes, and lets a node crash at a random moment.
  /// Requires a settled cluster without other traffic.
  void run_random();

  /// Shrinks each node's disk, so that the given number of bytes is free above the limit. Then
  /// publishes to a new queue on each of `shards`, until no message is confirmed any more. Holds
  /// a few deliveries meanwhile, because only a queue's own consumers can fill a disk through it.
  void fill(const std::vector<std::uint64_t>& room, const std::vector<ShardId>& shards);
  /// Removes the backlog. Consuming also checks that no confirmed message is lost.
  void drain(Drain how);
  /// Checks that every replica returns to its in-sync set, and that no node stays blocked. Then
  /// deletes the queues, and makes the disks infinite again.
  void expect_recovery();

 private:
  Duration act() override;
  void on_open() override;
  void on_frame(const v1::RouterFrame& frame, std::string_view bodies) override;
  void publish(std::uint64_t seq);
  void subscribe(const std::string& queue);
  void acknowledge(const v1::Deliver& deliver, std::string_view bodies);
  /// Cancels the consumers of fill(), and returns their deliveries to the queues.
  void release_deliveries();
  void delete_queues();

  Simulation& simulation_;
  std::vector<std::string> queues_;
  bool filling_ = false;
  bool consuming_ = false;
  TimePoint confirmed_at_{};
  std::uint64_t next_seq_ = 1;
  std::map<std::uint64_t, std::string> unconfirmed_;  // the queue of each message
  std::set<std::uint64_t> confirmed_;
  std::set<std::uint64_t> delivered_;
  std::uint64_t last_consumer_ = 0;  // a session cannot use a number twice, even after a failure
  std::vector<v1::ClientFrame> releases_;            // for the deliveries that arrive during fill()
  std::map<std::uint64_t, std::string> subscribed_;  // the queue of each consumer
};

}  // namespace segue::simulation
