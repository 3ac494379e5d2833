#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string_view>

#include "node/base/peer/link_credit.h"

namespace segue::node {

/// Spends a router's delivery credit for one consumer, get or page of a browse, and waits in a
/// queue if there is none. All sizes include the overhead of the messages. Reactor thread only.
///
/// To deliver, call room(). If that returns 0, call wait(), and try again after Owner::wake.
/// Otherwise call spend() for the messages, and pay_for() to record that credit in their delivery.
class CreditClaim {
 public:
  /// A session may always wait for this much of small messages. Their consumers would otherwise
  /// need a round trip for each message when there is no standing credit.
  static constexpr std::uint64_t kMinTurnBytes = 8 << 10;

  struct Owner {
    /// Reports that the wait has ended. May cancel claims, but must not destroy any.
    std::function<void()> wake;
    /// Optional. Returns a number that changes if the awaited message may no longer be the next.
    std::function<std::uint64_t()> head_version = {};
    /// The number for v1::CreditWaits, or 0.
    std::uint64_t consumer = 0;
  };

  /// With a `session`, the spent bytes count against that session's cap until release().
  CreditClaim(std::shared_ptr<LinkCredit> link, std::string_view vhost, Owner owner,
              std::optional<std::uint64_t> session = std::nullopt);
  /// Returns unused credit to the router. Requires that all spent bytes were released.
  ~CreditClaim();
  CreditClaim(const CreditClaim&) = delete;
  CreditClaim& operator=(const CreditClaim&) = delete;

  /// Returns how many bytes may be sent now, starting with a message of `first_bytes`. The result
  /// is either 0 or at least `first_bytes`.
  std::uint64_t room(std::uint64_t first_bytes);
  /// Waits for `wanted_bytes`, which include the first message. Requires that room() has just
  /// returned 0.
  void wait(std::uint64_t wanted_bytes);
  /// Returns true if there is room for one message. Otherwise waits for it.
  bool admits(std::uint64_t bytes);
  /// Ends the wait, and returns unused credit. A later wait takes the same position in the queue.
  void cancel();

  /// Spends a part of the last room(). Returns the size class for release().
  SizeClass spend(std::uint64_t bytes);
  /// Returns true if the next spend() would use another grant than the previous one. A delivery
  /// names only one grant, so the caller must then start a new delivery.
  bool changes_grant() const { return unpaid_.bytes > 0 && unpaid_.grant != source().grant; }
  /// Records in `delivery` the credit that was spent since the previous call.
  void pay_for(v1::NodeDelivery& delivery);
  /// Reports that spent bytes have left the router.
  void release(SizeClass size_class, std::uint64_t bytes);
  /// Returns the bytes that the session has spent and not released.
  std::uint64_t session_bytes() const { return session_ == nullptr ? 0 : session_->sent_bytes; }

  /// Returns true if the claim waits, but probably only for a round trip to the router.
  bool expects_grant() const { return is_in_host_queue() && !host_queue().is_slow(); }
  /// Returns true if the claim waits for longer, so that others should take its messages.
  bool is_blocked() const {
    return state_ == State::kInSessionQueue || (is_in_host_queue() && host_queue().is_slow());
  }

 private:
  friend class LinkCredit;
  using Credit = LinkCredit::Credit;

  enum class State : std::uint8_t {
    kIdle,
    kInSessionQueue,
    kWoken,  // has its turn in the session's queue
    kInHostQueue,
    kAllowed,  // has `allowance_`
  };

  bool is_in_host_queue() const { return state_ == State::kInHostQueue; }
  LinkCredit::HostQueue& host_queue() const { return host_.wait_queues[size_class_]; }
  /// Returns the credit that spend() draws on.
  const Credit& source() const { return state_ == State::kAllowed ? allowance_ : host_.standing; }
  /// Returns false if earlier claims of the session wait for their turn.
  bool has_turn() const;
  /// Returns how much of the standing credit the session may hold.
  std::uint64_t cap() const;
  /// Returns the standing credit that the session may spend, if the first message fits in it.
  std::uint64_t standing_room() const;
  /// Returns true if the session holds so little of the size class that it may ask the router.
  bool may_demand() const;
  bool may_continue() const { return standing_room() > 0 || may_demand(); }
  bool head_has_changed() const;
  /// Takes the claim out of its session's wait queue, so that it may try to send again.
  void give_turn();
  /// Takes the claim out of its virtual host's wait queue, and reserves the bytes that it was
  /// waiting for. They come from the router's grant with the number `grant`.
  void allow(std::uint64_t grant);

  const std::shared_ptr<LinkCredit> link_;
  LinkCredit::Host& host_;
  LinkCredit::Session* session_ = nullptr;
  const Owner owner_;
  State state_ = State::kIdle;
  SizeClass size_class_ = kSmallMessage;
  std::uint64_t first_bytes_ = 0;
  std::uint64_t wanted_bytes_ = 0;
  std::uint64_t ticket_ = 0;  // 0 unless the claim has waited since it last spent credit
  std::uint64_t head_version_ = 0;
  std::uint64_t allowed_at_tick_ = 0;
  /// When the claim began to wait for the router, and when cancel() last interrupted that wait.
  std::uint64_t waiting_since_tick_ = 0;
  std::optional<std::uint64_t> cancelled_at_tick_;
  Credit allowance_;
  Credit unpaid_;
};

}  // namespace segue::node
