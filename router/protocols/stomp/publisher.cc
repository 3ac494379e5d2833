#include "router/protocols/stomp/publisher.h"

#include "router/protocols/stomp/messages.h"
#include "router/publish/extra_keys.h"
#include "router/rabbitmq/rules.h"
#include "router/rabbitmq/wording.h"

namespace segue::router::stomp {

namespace {

// PublishBatches returns a publish's channel with its outcome. Here the channel records whether the
// client waits for that outcome.
constexpr ChannelNumber kAwaitedChannel = 1;
constexpr ChannelNumber kUnawaitedChannel = 2;

}  // namespace

Result<Step> Publisher::convert(const Frame& send) {
  if (last_ && last_->headers == send.headers) return Step::kDone;
  if (send.find("message-id") != nullptr)
    return Status(kInvalidHeader, "'message-id' is not allowed on 'SEND'.\n");
  SEGUE_ASSIGN_OR_RETURN(destination, destination_of(send));
  v1::MessageHeader header;
  v1::Properties& properties = *header.mutable_properties();
  SEGUE_RETURN_IF_ERROR(read_properties(send, properties));
  SEGUE_ASSIGN_OR_RETURN(declared, context_.declare_queue(send, destination));
  if (declared == Step::kRetryLater) return declared;
  if (!properties.reply_to().empty()) {
    SEGUE_ASSIGN_OR_RETURN(resolved,
                           subscriptions_.resolve_reply_to(*properties.mutable_reply_to()));
    if (resolved == Step::kRetryLater) return resolved;
  }
  header.set_exchange(std::move(destination.exchange));
  header.set_routing_key(std::move(destination.key));
  SEGUE_RETURN_IF_ERROR(check(header));
  last_ = {send.headers, header.SerializeAsString()};
  return Step::kDone;
}

// Checking early keeps the frames after a refused one, and its transaction, from being published.
Status Publisher::check(v1::MessageHeader& header) const {
  const Session* const session = context_.link.session();
  if (session == nullptr) return {};  // the connection is about to close
  SEGUE_RETURN_IF_ERROR(read_extra_keys(header));
  const std::optional<v1::Error> error =
      context_.services.core.check_publish(*session, header, context_.turn);
  return error ? rabbitmq::translate_error(*error, context_.vhost) : Status();
}

void Publisher::announce(const Frame& head, std::uint64_t bytes) {
  if (head.command != "SEND" || head.find("receipt") != nullptr ||
      head.find("transaction") != nullptr)
    return;
  // The errors of an invalid frame are reported once it is complete.
  Result<Destination> destination = destination_of(head);
  v1::MessageHeader header;
  if (!destination || !read_properties(head, *header.mutable_properties())) return;
  header.set_exchange(std::move(destination->exchange));
  header.set_routing_key(std::move(destination->key));
  context_.admission.announce(std::move(header), bytes);
}

void Publisher::publish(std::string_view header, BodyView body, const std::string* receipt,
                        Origin origin) {
  const bool is_awaited = receipt != nullptr || origin == Origin::kTransaction;
  context_.batches.add(is_awaited ? kAwaitedChannel : kUnawaitedChannel,
                       context_.receipts.add_publish(), header, body,
                       /*needs_sync=*/is_awaited || origin == Origin::kPersistentSend,
                       is_awaited ? WhenStalled::kReject : WhenStalled::kBlock);
  context_.receipts.add(receipt);
}

void Publisher::on_confirm(const v1::Confirm& confirm) {
  context_.batches.on_confirm(confirm, [this](ChannelNumber channel, NumberRange numbers,
                                              const v1::Error* error) {
    if (error != nullptr && (channel == kAwaitedChannel || !rabbitmq::may_drop_silently(*error))) {
      return context_.fail(*error);
    }
    context_.receipts.on_confirmed(numbers);
  });
}

}  // namespace segue::router::stomp
