#pragma once

#include <cstdint>
#include <deque>
#include <optional>

#include "router/protocols/amqp10/incoming_link.h"
#include "router/rabbitmq/addresses.h"

namespace segue::router::amqp10 {

/// A link that publishes to one address, or to the address in each message.
class Publisher final : public IncomingLink {
 public:
  using IncomingLink::IncomingLink;

  Status start(const Attach& attach) override;
  /// Records that a publish matched no queue. Its outcome follows.
  void on_unroutable(std::uint64_t number) { pending(number).is_unroutable = true; }
  /// See PublishBatches::OnOutcome.
  void on_outcome(NumberRange numbers, const v1::Error* error);

  std::uint64_t memory_bytes() const override {
    return IncomingLink::memory_bytes() + sizeof(Pending) * pending_.size();
  }
  void describe(v1::ChannelDescription& session) const override {
    session.set_unconfirmed(session.unconfirmed() + pending_.size());
  }

 private:
  struct Pending {
    Delivery delivery;
    bool is_unroutable = false;
    bool has_outcome = false;
  };

  /// Accepts the link if the user may publish to its target, and the target exists.
  Status check_target();
  void on_first_part(std::string_view part, std::size_t bytes) override;
  Status on_message(Delivery delivery, BodyView message) override;
  void advance() override;
  Step wind_down() override { return pending_.empty() ? Step::kDone : Step::kRetryLater; }
  Pending& pending(std::uint64_t number) { return pending_[number - first_number_]; }
  bool target_is_deleted() const;

  std::optional<rabbitmq::Address> target_;
  /// The publishes from the oldest one without an outcome on.
  std::deque<Pending> pending_;
  std::uint64_t first_number_ = 1;  // of `pending_`
  std::uint64_t last_message_bytes_ = 0;
};

}  // namespace segue::router::amqp10
