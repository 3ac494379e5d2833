#pragma once

#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "common/base/fair_queue.h"
#include "node/shards/damage_detector.h"
#include "node/shards/delivery/subscriptions.h"
#include "node/shards/host/browse_replies.h"

namespace segue::node {

/// Reads the messages of last-value queues by key, such as MQTT's retained messages. Thousands of
/// clients may ask at once, so a request waits for the loop's budget of work, for the disk, and for
/// memory in its router. Virtual hosts take turns. Reactor thread only.
class KeyBrowse {
 public:
  /// The references must outlive this object and its pending disk reads.
  KeyBrowse(DamageDetector& damage, QueueTable& queues, Subscriptions& subscriptions,
            const MemoryBudget& memory, PeerOutput& output, const LoopTime& clock)
      : damage_(damage),
        queues_(queues),
        subscriptions_(subscriptions),
        memory_(memory),
        replies_(queues, output),
        clock_(clock) {}

  void on_browse(const BrowsePage& page, const Queue& queue, const v1::Browse& browse);
  /// Renews the budget of work, and spends it on the waiting requests.
  void end_iteration();
  bool has_pending_work() const;

 private:
  struct Request {
    BrowsePage page;
    std::string vhost;
    std::string key;  // or pattern
    bool is_pattern;
    std::string after_key;
    LastValueIndex::Matches matches = {};
    std::map<Sequence, std::optional<MessageRun>> fetched = {};  // nullopt for a corrupt message
    std::size_t reads = 0;
    Status failure = {};
  };
  using RequestPtr = std::shared_ptr<Request>;

  bool has_capacity() const;
  void serve_waiting();
  /// Returns the next request that may run, or null.
  RequestPtr take_next();
  /// Returns true if the request's router has memory for the messages that it has matched.
  bool has_headroom(const Request& request);
  /// Returns null after answering the request with an error.
  const Lane* find_lane(const Request& request);
  void match(const RequestPtr& request);
  /// Sends the newest message of each key, after loading those that are only on disk.
  void fetch(const RequestPtr& request);
  void load(const RequestPtr& request, NumberRange sequences, std::uint64_t bytes);
  void send(const Request& request, const std::vector<MessageRun>& runs);

  DamageDetector& damage_;
  QueueTable& queues_;
  Subscriptions& subscriptions_;
  const MemoryBudget& memory_;
  BrowseReplies replies_;
  const LoopTime& clock_;
  FairQueue<RequestPtr> waiting_;  // by virtual host
  /// Requests whose reply does not fit in their router's memory yet. The key is the router and the
  /// virtual host, so that one blocked tenant does not delay the others.
  std::map<std::pair<PeerId, std::string>, std::list<RequestPtr>> blocked_;
  std::size_t blocked_count_ = 0;
  std::uint64_t work_ = 0;           // in this loop iteration
  std::uint64_t loading_bytes_ = 0;  // with a fixed amount for each read
};

}  // namespace segue::node
