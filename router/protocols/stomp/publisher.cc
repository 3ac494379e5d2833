#include "router/protocols/stomp/publisher.h"

#include "common/catalog/user_tags.h"
#include "router/protocols/stomp/messages.h"
#include "router/publish/extra_keys.h"
#include "router/rabbitmq/wording.h"

namespace segue::router::stomp {

namespace {

// PublishBatches returns a publish's channel with its outcome. Here the channel records whether the
// client waits for that outcome.
constexpr ChannelNumber kAwaitedChannel = 1;
constexpr ChannelNumber kUnawaitedChannel = 2;

}  // namespace

Result<const std::string*> Publisher::convert(const Frame& send) {
  if (last_ && last_->headers == send.headers) return &last_->serialized;
  if (send.find("message-id") != nullptr)
    return Status(kInvalidHeader, "'message-id' is not allowed on 'SEND'.\n");
  SEGUE_ASSIGN_OR_RETURN(destination, destination_of(send));
  v1::MessageHeader header;
  v1::Properties& properties = *header.mutable_properties();
  SEGUE_RETURN_IF_ERROR(read_properties(send, properties));
  SEGUE_ASSIGN_OR_RETURN(waits, context_.declare_queue(send, destination));
  if (waits) return nullptr;
  if (!properties.reply_to().empty()) {
    SEGUE_ASSIGN_OR_RETURN(exists, subscriptions_.resolve_reply_to(*properties.mutable_reply_to()));
    if (!exists) return nullptr;
  }
  header.set_exchange(std::move(destination.exchange));
  header.set_routing_key(std::move(destination.key));
  SEGUE_RETURN_IF_ERROR(check(header));
  last_ = {send.headers, header.SerializeAsString()};
  return &last_->serialized;
}

// Checking early keeps the frames after a refused one, and its transaction, from being published.
Status Publisher::check(v1::MessageHeader& header) const {
  const Session* const session = context_.link.session();
  if (session == nullptr) return {};  // the connection is about to close
  SessionCore& core = context_.services.core;
  // The session core would let an administrator name any user, which RabbitMQ does not.
  if (const std::string& user = header.properties().user_id();
      !user.empty() && user != context_.user) {
    const v1::UserDefinition* const account = core.account_of(*session);
    if (account == nullptr || !has_role(*account, kImpersonatorTag)) {
      Status refusal(Code::kPreconditionFailed,
                     fmt::format("user_id property set to {} but authenticated user was {}",
                                 in_quotes(user), in_quotes(context_.user)));
      core.audit().on_refused(*session, "publish", header.exchange(), refusal);
      return refusal;
    }
  }
  SEGUE_RETURN_IF_ERROR(read_extra_keys(header));
  const std::optional<v1::Error> error = core.check_publish(*session, header);
  return error ? rabbitmq::translate_error(*error, context_.vhost) : Status();
}

void Publisher::publish(std::string_view header, std::string_view body, const std::string* receipt,
                        Origin origin) {
  const bool is_awaited = receipt != nullptr || origin == Origin::kTransaction;
  context_.batches.add(is_awaited ? kAwaitedChannel : kUnawaitedChannel,
                       context_.receipts.add_publish(), header, body,
                       /*needs_sync=*/is_awaited || origin == Origin::kPersistentSend);
  context_.receipts.add(receipt);
}

void Publisher::on_confirm(const v1::Confirm& confirm) {
  context_.batches.on_confirm(
      confirm, [this](ChannelNumber channel, NumberRange numbers, const v1::Error* error) {
        // A full queue with x-overflow is the application's choice, and not a failure of the
        // broker.
        const bool is_done =
            error == nullptr ||
            (channel == kUnawaitedChannel && code_from_number(error->code()) == Code::kQueueFull);
        is_done ? context_.receipts.on_confirmed(numbers) : context_.fail(*error);
      });
}

}  // namespace segue::router::stomp
