#pragma once

#include <cstdint>
#include <list>
#include <vector>

#include "router/protocols/amqp10/outgoing_link.h"
#include "router/wire/delivered_batch.h"

namespace segue::router::amqp10 {

/// A link that consumes from a queue.
///
/// Credit limits further deliveries, but a node limits unsettled ones. So the link sets the node's
/// prefetch limit to about its credit plus its unsettled deliveries. If the node sends more than
/// the credit allows, the link keeps that excess, pauses the consumer, and releases the excess once
/// no delivery is on its way. See decision 95.
class Consumer final : public OutgoingLink {
 public:
  struct Settled {
    NumberRange tags;
    v1::Outcome outcome;
    std::uint64_t delay_ms;
    std::string reason = {};
  };

  Consumer(Context& context, Channel& channel, const Attach& attach)
      : OutgoingLink(context, channel, attach), max_message_bytes_(attach.max_message_bytes) {}
  ~Consumer() override { context_.consumers.erase(number_); }

  Status start(const Attach& attach) override;
  void on_flow(const LinkFlow& flow) override;
  void on_delivery(DeliveredBatch batch);
  /// Passes on the client's outcome for some deliveries. OUTCOME_RETRY applies only to the oldest
  /// unsettled one, and the others are released. A JMS client releases all that it has prefetched
  /// when it closes, and the application has seen none of those.
  void settle(Settled settled);
  /// Handles a cancellation by the broker.
  void on_cancelled(const v1::Error& reason);

  std::uint64_t memory_bytes() const override {
    constexpr std::uint64_t kRangeBytes = 64;
    return Link::memory_bytes() + unwritten_bytes_ + sizeof(Settled) * returns_.capacity() +
           kRangeBytes * open_tags_.ranges().size();
  }
  void describe(v1::ChannelDescription& session) const override {
    session.set_consumers(session.consumers() + (is_subscribed_ ? 1 : 0));
  }

 private:
  enum class Source {
    kQueue,
    kStream,   // cannot take back a delivery, so the excess stays here
    kReplies,  // likewise, and has neither acknowledgements nor a prefetch limit
  };
  /// The search for ready messages during a drain.
  struct Drain {
    std::uint64_t round = 0;  // counts flow frames, each of which invalidates a running probe
    bool is_probing = false;
    bool is_exhausted = false;
    bool has_progress = true;  // since the last probe began
    TimePoint progress_at = {};
    TimePoint next_probe_at = {};
  };

  void consume(v1::Request message);
  void forward_in_turn(const Settled& settled);
  void forward(const Settled& settled);
  void advance() override;
  Step wind_down() override;

  void write_batches();
  /// Writes the next message of the first unwritten batch. Returns false if the link has failed
  /// instead.
  bool write_next(const DeliveredBatch& batch, std::uint64_t tag);
  /// Acknowledges the last pre-settled message once all its frames are written.
  void settle_unfinished();
  void drop_first_batch();
  void release_unwritten();

  void watch_window();
  /// Returns the credit, or 0 if the session's window has been closed for too long.
  std::uint32_t usable_credit() const;
  std::uint32_t wanted_prefetch() const;
  void update_prefetch();
  /// Sets the node's prefetch limit, where 0 pauses the consumer. `on_reply`, if set, runs after
  /// the deliveries that are on their way, and gets a QosOk.
  void set_prefetch(std::uint32_t count, OnReply on_reply);
  void probe();

  const std::uint64_t max_message_bytes_;
  Source source_ = Source::kQueue;
  std::uint64_t number_ = 0;  // the consumer's, or 0 until it has started
  bool is_subscribed_ = false;
  std::uint64_t unsettled_ = 0;       // at the client, or in `returns_`
  RangeSet open_tags_;                // the deliveries for which the client has sent no outcome
  std::uint64_t unfinished_tag_ = 0;  // see settle_unfinished()
  std::uint32_t prefetch_ = 0;        // as last sent
  bool awaits_pause_ = false;
  TimePoint window_deadline_ = TimePoint::max();  // see usable_credit()
  Drain drain_;
  std::vector<Settled> returns_;  // wait until the node has used the earlier credit

  std::list<DeliveredBatch> unwritten_;
  std::uint32_t next_unwritten_ = 0;  // the index of the first unwritten message in the first batch
  std::uint64_t unwritten_count_ = 0;
  std::uint64_t unwritten_bytes_ = 0;
};

}  // namespace segue::router::amqp10
