#pragma once

#include <memory>
#include <optional>
#include <string_view>

#include "router/protocols/amqp/consumers.h"
#include "router/protocols/amqp/context.h"
#include "router/protocols/amqp/publisher.h"
#include "router/protocols/amqp/topology.h"
#include "router/wire/delivery_tags.h"

namespace segue::router::amqp {

/// The content of a basic.publish.
struct Content {
  std::string_view properties = {};
  BodyView body = {};
  /// The announced size. It exceeds that of `body` if the body was too large to keep.
  std::uint64_t body_size = 0;
};

/// Carries out the methods of a channel, from channel.open until it has closed. Not thread-safe.
///
/// A method that must wait makes execute() return kRetryLater. The channel becomes runnable when it
/// is worth another try, and the same method must then be executed again before any other.
class OpenChannel {
 public:
  /// `token` is from SessionCore::open_channel().
  OpenChannel(Context& context, ChannelNumber number, std::shared_ptr<const void> token)
      : context_(context), number_(number), token_(std::move(token)) {}
  OpenChannel(const OpenChannel&) = delete;
  OpenChannel& operator=(const OpenChannel&) = delete;

  /// An error closes the channel or connection.
  Result<Step> execute(const Method& method, const Content& content);
  /// Returns true while the current method has a request whose reply it has not handled. The
  /// channel must not start to close then.
  bool is_mid_request() const { return awaits_reply_ || reply_.has_value(); }
  /// Withdraws the current request unless it is under way, because the channel has failed.
  void withdraw_request() { has_failed_ = true; }
  /// Cancels the consumers and requeues their deliveries. Returns kDone once nothing refers to this
  /// object any more. Otherwise it must be called again, as execute() is. `in_order` is true if the
  /// client has asked for that without an error.
  Step tear_down(bool in_order);

  Publisher& publisher() { return publisher_; }
  Consumers& consumers() { return consumers_; }
  const DeliveryTags& tags() const { return tags_; }
  bool has_unanswered_publishes() const { return !publisher_.idle(); }
  std::uint64_t memory_bytes() const;
  v1::ChannelDescription describe() const;

 private:
  struct Answer {
    v1::Reply reply;
    SharedBytes body;
  };

  /// Sends the request that `make_request` fills in. Once called again with its reply, returns the
  /// result of `finish`.
  template <typename MakeRequest, typename Finish>
  Result<Step> call(const Method& method, const MakeRequest& make_request, const Finish& finish);
  /// Returns true if a message for basic.get would reach the client, and within bounded memory.
  bool can_receive() const;
  Step answer(const Method& method, MethodId id, std::initializer_list<Argument> arguments = {});

  Result<Step> change_topology(const Method& method);
  Result<Step> publish(const Method& method, const Content& content);
  Result<Step> select(const Method& method, Publisher::Mode mode, MethodId answer_id);
  Result<Step> qos(const Method& method);
  Result<Step> consume(const Method& method);
  Step cancel(const Method& method);
  Result<Step> get(const Method& method);
  Result<Step> settle(const Method& method, bool multiple, v1::Outcome outcome);
  Result<Step> recover(const Method& method);
  Result<Step> commit(const Method& method);
  Status check_transactional() const;
  void settle_marked();

  Context& context_;
  const ChannelNumber number_;
  const std::shared_ptr<const void> token_;
  Publisher publisher_{context_, number_};
  DeliveryTags tags_;
  Consumers consumers_{context_, number_, tags_};
  Topology topology_{context_, number_};

  // The progress of the current method.
  bool awaits_reply_ = false;
  std::optional<Answer> reply_;
  bool has_failed_ = false;
  bool is_withdrawn_ = false;
};

}  // namespace segue::router::amqp
