#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <set>
#include <unordered_map>
#include <vector>

#include "common/base/loop_time.h"
#include "common/process/logging.h"
#include "node/base/incremental_task_queue.h"
#include "node/delivery/held_subscriptions.h"
#include "node/lifecycle/auto_delete.h"
#include "node/lifecycle/unused_queues.h"
#include "node/peer/peer_output.h"
#include "node/queue/ack_deadlines.h"
#include "node/queue/consumer.h"
#include "node/queue/queue_table.h"
#include "node/shard/shard_table.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// The consumers of all peers: subscribing, credit, ending. What a peer's end leaves unsettled goes
/// back to its queues. Reactor's thread.
class Subscriptions {
 public:
  /// What may be on the way to one peer, and how many sessions it may have.
  struct Limits {
    std::uint64_t peer_delivery_bytes = 512ull << 20;
    std::uint64_t peer_sessions = 10'000;
    std::size_t routers = 0;  // that may bring back consumers after a restart
  };

  /// The references outlive this.
  Subscriptions(const Limits& limits, QueueTable& queues, ShardTable& shards, PeerOutput& output,
                AutoDelete& auto_delete, UnusedQueues& unused, IncrementalTaskQueue& pieces,
                const LoopTime& clock, Logger& log)
      : limits_(limits),
        queues_(queues),
        shards_(shards),
        output_(output),
        auto_delete_(auto_delete),
        unused_(unused),
        pieces_(pieces),
        clock_(clock),
        log_(log),
        held_(limits.routers) {}

  /// The node starts: who consumed before is to come back before others take their places.
  void start() { held_.start(clock_.now); }
  void on_command(PeerId peer, const v1::ConsumerCommand& command);
  /// The router has brought back all that consumed before.
  void on_resumed(PeerId peer);
  void on_peer_lost(PeerId peer);
  /// The queue goes: its consumers are told and end.
  void end_consumers_of(HostedQueue& hosted);

  /// Null if the peer has no such consumer.
  Consumer* find(PeerId peer, std::uint64_t number);
  /// The consumer that stands for a session's gets, made at its first use; null if the number is an
  /// ordinary consumer's.
  Consumer* find_for_gets(PeerId peer, std::uint64_t number);
  /// The deliveries were given out, or their time begins anew: if the consumer or its queue sets a
  /// time, they go back when it is over.
  void lease(Consumer& consumer, const HostedQueue& hosted, NumberRange numbers);
  /// The queue's time for a delivery is another one: it begins anew for what is out.
  void retime(const HostedQueue& hosted) { retimed_.insert(hosted.queue.id()); }
  /// Takes back what was not settled in time.
  void on_tick();

  /// Works on what the consumer has not settled, behind all such work that came before; of much, a
  /// piece in each turn. Ends with after_change(): the consumer may be gone when this returns.
  void work_on(Consumer& consumer, IncrementalTaskQueue::Piece work);
  /// Takes out what the consumer has of these numbers, from the lowest on, for as long as something
  /// is left of `left`, and appends it to `taken`; how many messages.
  std::uint64_t take(Consumer& consumer, NumberRange numbers, std::size_t& left,
                     std::vector<Unacked::Run>& taken);
  /// The queues to which a work brings messages back. They give out nothing until it says that it
  /// is done: what is ready may stand behind what is still to come.
  using Returning = std::set<QueueId>;
  /// Messages taken out of a consumer's unacked go back to their queues, which join `queues`.
  void requeue(const std::vector<Unacked::Run>& runs, std::int64_t rest_ms, Returning& queues);
  /// The same, without counting the deliveries.
  void release(const std::vector<Unacked::Run>& runs, Returning& queues);
  void end_return(const Returning& queues);

  /// The consumer's credit or unacked changed: it is served again, or, stopped and with nothing
  /// left to settle, forgotten (`consumer` is gone then).
  void after_change(Consumer& consumer);

  /// Once in every turn, before deliveries: consumers that waited for what others of their peer had
  /// on the way are served again. Looks at so many at most.
  void begin_deliveries();
  /// Whether begin_deliveries() has left some to the next turn.
  bool wants_turn() const;

 private:
  struct Peer {
    explicit Peer(const Limits& limits)
        : budget(std::make_shared<LinkBudget>(limits.peer_delivery_bytes, limits.peer_sessions)) {}
    std::shared_ptr<LinkBudget> budget;  // its consumers count in it
    std::unordered_map<std::uint64_t, std::shared_ptr<Consumer>> consumers;
    std::deque<std::uint64_t> gone;  // consumers whose queue was deleted, oldest first
  };

  Peer& peer_of(PeerId peer) { return peers_.try_emplace(peer, limits_).first->second; }
  bool must_wait(PeerId peer, const v1::ConsumerCommand& command);
  void take_held();
  void follow(PeerId peer, const v1::ConsumerCommand& command);
  void subscribe(PeerId peer, std::uint64_t number, const v1::Subscribe& terms);
  void unsubscribe(Consumer& consumer, bool requeue_unsettled);
  void leave_queue(Consumer& consumer, bool peer_lost);
  /// If it was the single active consumer, the next one is that from now on.
  void leave_line(Consumer& consumer);
  /// What the consumer has of these numbers and did not settle is ready again, in its place.
  /// `late`: because its time was over. The consumer may be gone when this returns.
  void bring_back(Consumer& consumer, std::vector<NumberRange> numbers, bool late);
  /// The same with all that it has.
  void give_back(Consumer& consumer);
  /// The queue or lane, which joins `queues`; null: there is none any more.
  HostedQueue* begin_return(QueueId queue, Returning& queues);
  /// Empty: it may subscribe. Else why not.
  static std::string refusal_of(const HostedQueue& hosted, const v1::Subscribe& terms);
  void forget(Consumer& consumer);
  void lease_anew(Consumer& consumer);
  void log_timeout(const Consumer& consumer, QueueId queue, std::uint64_t messages);
  void refuse(PeerId peer, std::uint64_t number, Code code, std::string entity, std::string text);

  const Limits limits_;
  QueueTable& queues_;
  ShardTable& shards_;
  PeerOutput& output_;
  AutoDelete& auto_delete_;
  UnusedQueues& unused_;
  IncrementalTaskQueue& pieces_;
  const LoopTime& clock_;
  Logger& log_;
  AckDeadlines leases_;        // of consumers in peers_ and at_work_
  std::set<QueueId> retimed_;  // since the last tick
  std::map<PeerId, Peer> peers_;
  /// Consumers with works that are not done; also those whose peer is lost.
  std::unordered_map<const Consumer*, std::shared_ptr<Consumer>> at_work_;
  HeldSubscriptions held_;
};

}  // namespace segue::node
