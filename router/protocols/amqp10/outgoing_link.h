#pragma once

#include <cstdint>

#include "router/protocols/amqp10/errors.h"
#include "router/protocols/amqp10/link.h"

namespace segue::router::amqp10 {

/// A link on which the client receives. Keeps its credit (part 2.6.7 of the specification).
class OutgoingLink : public Link {
 public:
  using Link::Link;

  void on_flow(const LinkFlow& flow) override {
    if (flow.credit) {
      // The deliveries that the client has not seen yet have used some of the credit.
      const std::uint32_t in_transit = delivery_count_ - flow.delivery_count.value_or(0);
      credit_ = *flow.credit - std::min(*flow.credit, in_transit);
    }
    is_draining_ = flow.drain;
    owes_flow_ |= flow.echo;
    wake();
  }
  Status on_transfer(Composite&, std::string_view) final {
    return Status(kIllegalState, "a receiver cannot send messages");
  }

 protected:
  std::uint32_t credit() const { return credit_; }
  bool is_draining() const { return is_draining_; }

  /// Returns true if a message may be written. If it has credit but may not, the link runs again
  /// once that changes.
  bool can_write() {
    if (credit_ == 0 || !is_attached() || !context_.delivering) return false;
    LinkQueue* const wait = !channel_.is_open()         ? &channel_.awaiting_window
                            : context_.output_is_full() ? &context_.awaiting_output
                            : context_.must_yield()     ? &context_.runnable
                                                        : nullptr;
    if (wait != nullptr) wait->push(id());
    return wait == nullptr;
  }
  /// See Channel::write_message(). Requires can_write().
  void write_message(std::uint64_t tag, bool settled, const Channel::Payload& payload) {
    --credit_;
    ++delivery_count_;
    channel_.write_message(handle_, tag, settled, payload);
  }
  /// Writes the flow frame that the client has asked for. A drain ends once the credit is used up,
  /// or the link `is_exhausted` because no message is ready.
  void report_flow(bool is_exhausted) {
    if (channel_.is_sending(handle_)) return;
    const bool ends_drain = is_draining_ && (credit_ == 0 || is_exhausted);
    if (ends_drain) delivery_count_ += std::exchange(credit_, 0);
    if (std::exchange(owes_flow_, false) || ends_drain)
      channel_.write_flow({{handle_, delivery_count_, credit_, is_draining_}});
    is_draining_ &= !ends_drain;
  }

 private:
  std::uint32_t delivery_count_ = 0;
  std::uint32_t credit_ = 0;
  bool is_draining_ = false;
  bool owes_flow_ = false;
};

}  // namespace segue::router::amqp10
