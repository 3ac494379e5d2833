#pragma once

#include <string>
#include <vector>

#include "node/delivery/subscriptions.h"
#include "node/peer/peer_output.h"
#include "node/queue/queue_table.h"
#include "node/shard/shard_table.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Turns settles by delivery number into departures and requeues of the shards. One that concerns
/// very many separate messages is worked off in several turns, and answered when all is logged.
/// Reactor's thread.
class SettleHandler {
 public:
  /// The references outlive this.
  SettleHandler(QueueTable& queues, ShardTable& shards, Subscriptions& subscriptions,
                PeerOutput& output)
      : queues_(queues), shards_(shards), subscriptions_(subscriptions), output_(output) {}

  void on_settle(PeerId peer, const v1::PeerSettle& settle);

 private:
  struct Tags {
    NumberRange numbers;
    v1::Outcome outcome;
    std::uint64_t delay_ms;
  };
  /// A settle, and how far it is done.
  struct Work {
    Work(PeerId peer, const v1::PeerSettle& settle);

    PeerId peer;
    std::uint64_t consumer;
    std::uint64_t confirm_id;
    std::vector<Tags> tags;
    std::uint64_t delivered = 0;  // the consumer's last number when it came
    std::size_t next = 0;         // of `tags`
    std::uint64_t settled = 0;    // of the next ones, so many so far
    std::uint64_t extended = 0;   // of the next ones, up to this number
    Subscriptions::Returning returning{};
    std::vector<Shard*> shards{};  // with something logged; more than one only for gets
    bool sync = false;
    std::string error{};  // of the first range that was refused
  };

  /// True: all is done, and the answer is on its way.
  bool go_on(Consumer& consumer, Work& work, std::size_t& left);
  /// The next tags; false: there is more of them than was left.
  bool settle_next(Consumer& consumer, Work& work, std::size_t& left);
  void take(Consumer& consumer, NumberRange numbers, Work& work, std::size_t& left);
  /// True: all of them are.
  bool extend(Consumer& consumer, NumberRange numbers, Work& work, std::size_t& left);
  void settle_runs(const std::vector<Unacked::Run>& runs, Work& work);
  void reply(const Work& work);

  QueueTable& queues_;
  ShardTable& shards_;
  Subscriptions& subscriptions_;
  PeerOutput& output_;
};

}  // namespace segue::node
