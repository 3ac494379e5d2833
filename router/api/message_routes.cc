#include <map>

#include "common/json/reader/json_members.h"
#include "router/api/message_json.h"
#include "router/api/message_writer.h"
#include "router/api/routes.h"

namespace segue::router::api {

namespace {

using Delivery = ApiSession::Delivery;

/// Takes messages from a queue, up to a count and a deadline. Takes no more than were ready at the
/// start, so that messages which return to the queue are not taken again.
class MessageTaker {
 public:
  MessageTaker(Call& call, std::uint64_t count)
      : call_(call), left_(std::min(count, kMaxMessagesPerCall)) {}

  /// Returns nullopt at the end.
  Result<std::optional<Delivery>> next() {
    if (left_ == 0) return std::optional<Delivery>();
    SEGUE_ASSIGN_OR_RETURN(delivery, call_.session.get(call_["queue"]));
    left_ = delivery && !call_.must_pause() ? std::min(left_ - 1, delivery->remaining) : 0;
    return std::move(delivery);
  }

 private:
  Call& call_;
  std::uint64_t left_;
};

Reply publish_message(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(body, call.body());
  SEGUE_ASSIGN_OR_RETURN(message, read_message(body, call.flag("strict")));
  message.header.set_exchange(exchange_in_path(call));
  SEGUE_ASSIGN_OR_RETURN(outcomes, call.session.publish({&message}));
  const Status& outcome = outcomes.front();
  if (!outcome && outcome.code() != Code::kNoRoute) return outcome;
  return ok(JsonWriter().begin_object().field("routed", outcome.is_ok()).end_object());
}

Reply get_messages(Call& call) {
  // Looking at a message is no failed delivery, so it must not count towards the delivery limit.
  static const std::map<std::string, v1::Outcome> kModes = {
      {"ack_requeue_true", v1::OUTCOME_RELEASE},
      {"reject_requeue_true", v1::OUTCOME_REQUEUE},
      {"ack_requeue_false", v1::OUTCOME_ACK},
      {"reject_requeue_false", v1::OUTCOME_REJECT}};
  SEGUE_ASSIGN_OR_RETURN(body, call.body());
  Members members(body, "body");
  const auto mode = kModes.find(members.text("ackmode"));
  const std::string encoding = members.text("encoding", "auto");
  const PayloadFormat format{encoding == "base64", members.limit("truncate").value_or(UINT64_MAX)};
  MessageTaker taker(call, members.limit("count").value_or(1));
  SEGUE_RETURN_IF_ERROR(members.status());
  if (encoding != "auto" && encoding != "base64") {
    return bad_request("encoding must be 'auto' or 'base64'");
  }
  if (mode == kModes.end()) {
    return bad_request(
        "ackmode must be ack_requeue_true, ack_requeue_false, reject_requeue_true "
        "or reject_requeue_false");
  }
  MessageWriter rows(call, format);
  rows.json.begin_array();
  std::vector<std::uint64_t> tags;
  while (!rows.full()) {
    SEGUE_ASSIGN_OR_RETURN(delivery, taker.next());
    if (!delivery) break;
    tags.push_back(delivery->tag);
    SEGUE_RETURN_IF_ERROR(rows.begin_message(delivery->message.header, delivery->message.body));
    rows.json.field("redelivered", delivery->redelivered);
    rows.json.field("message_count", delivery->remaining).end_object();
  }
  SEGUE_RETURN_IF_ERROR(call.session.settle(tags, mode->second));
  return ok(rows.json.end_array());
}

/// Passes a message through a temporary queue, which is deleted with the session.
Reply test_aliveness(Call& call) {
  v1::Request request;
  request.mutable_queue_declare()->set_exclusive(true);
  SEGUE_ASSIGN_OR_RETURN(declared, call.session.request(request));
  Message message;
  message.header.set_routing_key(declared.queue_declare_ok().name());
  SEGUE_ASSIGN_OR_RETURN(outcomes, call.session.publish({&message}));
  SEGUE_RETURN_IF_ERROR(outcomes.front());
  SEGUE_ASSIGN_OR_RETURN(delivery, call.session.get(message.header.routing_key()));
  if (!delivery) return Status(Code::kInternalError, "the test message did not arrive");
  return http::Response{200, R"({"status":"ok"})"};
}

}  // namespace

Routes message_routes() {
  return {{"POST", "exchanges/{vhost}/{exchange}/publish", publish_message},
          {"POST", "queues/{vhost}/{queue}/get", get_messages},
          {"GET", "aliveness-test/{vhost}", test_aliveness}};
}

}  // namespace segue::router::api
