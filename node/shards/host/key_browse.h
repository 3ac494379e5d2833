#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "common/base/fair_queue.h"
#include "node/base/memory_budget.h"
#include "node/base/peer/delivery_credit.h"
#include "node/shards/damage_detector.h"
#include "node/shards/host/browse_replies.h"

namespace segue::node {

/// Reads the messages of last-value queues by key, such as MQTT's retained messages. Thousands of
/// clients may ask at once, so a request waits for the loop's budget of work, for the disk, and for
/// memory in its router. Virtual hosts take turns. Reactor thread only.
class KeyBrowse {
 public:
  /// The references must outlive this object and its pending disk reads.
  KeyBrowse(DamageDetector& damage, QueueTable& queues, DeliveryCredit& credit,
            const MemoryBudget& memory, BrowseReplies& replies, const LoopTime& clock)
      : damage_(damage),
        queues_(queues),
        credit_(credit),
        memory_(memory),
        replies_(replies),
        clock_(clock) {}

  void on_browse(const BrowsePage& page, const Queue& queue, const v1::Browse& browse);
  /// Renews the budget of work, and spends it on the waiting requests.
  void end_iteration();
  bool has_pending_work() const;
  /// Drops the peer's requests that wait for its memory.
  void on_peer_lost(PeerId peer);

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
    std::unique_ptr<CreditClaim> claim = {};
  };
  using RequestPtr = std::shared_ptr<Request>;

  bool has_capacity() const;
  void serve_waiting();
  /// Returns true if the request's router has memory for a page of `bytes`. Otherwise the request
  /// waits for that memory, and then starts again.
  bool claim_credit(const RequestPtr& request, std::uint64_t bytes);
  void on_credit(const Request& request);
  /// Returns null after answering the request with an error.
  const Lane* find_lane(const Request& request);
  void match(const RequestPtr& request);
  /// Sends the newest message of each key, after loading those that are only on disk.
  void fetch(const RequestPtr& request);
  void load(const RequestPtr& request, NumberRange sequences, std::uint64_t bytes);
  void send(const RequestPtr& request, const std::vector<MessageRun>& runs);

  DamageDetector& damage_;
  QueueTable& queues_;
  DeliveryCredit& credit_;
  const MemoryBudget& memory_;
  BrowseReplies& replies_;
  const LoopTime& clock_;
  FairQueue<RequestPtr> waiting_;  // by virtual host
  /// Requests whose reply does not fit in their router's memory yet, by router and virtual host,
  /// and then by request id.
  std::map<std::pair<PeerId, std::string>, std::map<std::uint64_t, RequestPtr>> blocked_;
  std::size_t blocked_count_ = 0;
  std::uint64_t work_ = 0;           // in this loop iteration
  std::uint64_t loading_bytes_ = 0;  // with a fixed amount for each read
};

}  // namespace segue::node
