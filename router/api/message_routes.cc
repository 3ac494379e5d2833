#include <fmt/format.h>

#include <chrono>
#include <cstring>
#include <map>

#include "common/base/checksum.h"
#include "common/json/reader/json_members.h"
#include "common/messages/redrive.h"
#include "common/names/mqtt_topics.h"
#include "common/proto_helpers/message_state.h"
#include "router/api/message_json.h"
#include "router/api/routes.h"

namespace segue::router::api {

namespace {

using Delivery = ApiSession::Delivery;

constexpr std::uint64_t kMaxMessagesPerCall = 10'000;
// A call that reads or redrives messages ends early after this time.
constexpr std::chrono::seconds kMessageCallTime{3};
// A call that returns messages ends early once its response has this size.
constexpr std::size_t kMessageResponseBytes = 4 << 20;
constexpr const char* kNotDeadLettered = "the message was not dead-lettered; specify to_queue";
constexpr std::size_t kRedriveBatchMessages = 128;
constexpr std::size_t kRedriveBatchBytes = 32 << 10;

/// Takes messages from a queue, up to a count and a deadline. Takes no more than were ready at the
/// start, so that messages which return to the queue are not taken again.
class MessageTaker {
 public:
  MessageTaker(Call& call, std::uint64_t count)
      : call_(call), left_(std::min(count, kMaxMessagesPerCall)) {}

  /// Returns nullopt at the end.
  Result<std::optional<Delivery>> next() {
    if (left_ == 0 || std::chrono::steady_clock::now() > deadline_)
      return std::optional<Delivery>();
    SEGUE_ASSIGN_OR_RETURN(delivery, call_.session.get(call_["queue"]));
    remaining_ = delivery ? delivery->remaining : 0;
    left_ = std::min(left_ - 1, remaining_);
    return std::move(delivery);
  }
  /// Returns the number of messages that were ready after the last one.
  std::uint64_t remaining() const { return remaining_; }

 private:
  Call& call_;
  std::uint64_t left_;
  std::uint64_t remaining_ = 0;
  const std::chrono::steady_clock::time_point deadline_ =
      std::chrono::steady_clock::now() + kMessageCallTime;
};

/// Writes messages into a response, within the limits on its size and memory.
class MessageWriter {
 public:
  MessageWriter(Call& call, PayloadFormat format) : call_(call), format_(format) {}

  /// Begins an object and writes the message's members. The caller ends the object.
  Status begin_message(const v1::MessageHeader& header, std::string_view body) {
    const std::size_t bytes = message_json_bytes(header, body, format_);
    bytes_ += bytes;
    // The payload is encoded, quoted and appended to a string that grows by doubling.
    SEGUE_RETURN_IF_ERROR(call_.memory.add(4 * bytes, "read fewer messages, or use truncate"));
    write_message(json.begin_object(), header, body, format_);
    return {};
  }
  bool full() const { return bytes_ >= kMessageResponseBytes; }

  JsonWriter json;

 private:
  Call& call_;
  const PayloadFormat format_;
  std::size_t bytes_ = 0;
};

Reply publish_message(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(body, call.body());
  SEGUE_ASSIGN_OR_RETURN(message, read_message(body));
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

/// One message of a browse. The references are valid only during the visit.
struct Browsed {
  std::uint64_t lane;
  std::uint64_t generation;
  std::uint64_t position;
  const v1::MessageHeader& header;
  std::string_view body;
  std::optional<v1::BrowseOk::State> state;  // nullopt in a stream
  std::uint32_t delivery_count;

  /// Identifies the message even if a resize has given its position to another one.
  std::string id() const {
    return fmt::format("{}-{:x}", position,
                       xxh3_64(body) ^ xxh3_64(header.properties().message_id()) ^ lane);
  }
};

/// Visits one page of the messages after the position `after`, and advances that. `visit` returns
/// false to stop before a message. Returns kRetryLater if more messages may follow.
Result<Step> browse_page(Call& call, std::uint64_t& after,
                         const std::function<Result<bool>(const Browsed&)>& visit) {
  v1::Request request;
  request.mutable_browse()->set_queue(call["queue"]);
  request.mutable_browse()->set_after(after);
  request.mutable_browse()->set_max_bytes(64 << 10);
  std::string bodies;
  SEGUE_ASSIGN_OR_RETURN(reply, call.session.request(request, &bodies));
  const v1::BrowseOk& page = reply.browse_ok();
  const v1::MessageBatch& batch = page.batch();
  std::string_view rest = bodies;
  int index = 0;
  for (const v1::Range& range : page.positions()) {
    for (auto position = range.first(); position <= range.last(); ++position, ++index) {
      const auto header = batch.header_index().empty() ? 0 : batch.header_index().at(index);
      const std::string_view body = rest.substr(0, batch.sizes().at(index));
      rest.remove_prefix(body.size());
      const bool has_state = index < std::min(page.states_size(), page.delivery_counts_size());
      SEGUE_ASSIGN_OR_RETURN(taken,
                             visit({page.lane(), page.generation(), position,
                                    batch.headers().at(static_cast<int>(header)), body,
                                    has_state ? std::optional(page.states(index)) : std::nullopt,
                                    has_state ? page.delivery_counts(index) : 0}));
      if (!taken) return Step::kRetryLater;
      after = position;
    }
  }
  after = page.through();
  return page.more() ? Step::kRetryLater : Step::kDone;
}

/// Returns true if the text occurs in the message's body, routing key, topic, ids or headers.
bool contains_text(const Browsed& message, const std::string& text) {
  const v1::Properties& properties = message.header.properties();
  const auto has = [&](std::string_view field) {
    return !field.empty() &&
           ::memmem(field.data(), field.size(), text.data(), text.size()) != nullptr;
  };
  return text.empty() || has(message.header.routing_key()) || has(properties.message_id()) ||
         (properties.has_mqtt() &&
          has(topic_of_message(message.header.routing_key(), properties.mqtt().topic()))) ||
         has(properties.correlation_id()) || has(message.body) ||
         has(json_of(properties.headers()));
}

Reply browse_messages(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(start, call.number("after", 0));
  SEGUE_ASSIGN_OR_RETURN(count, call.number("count", 20));
  SEGUE_ASSIGN_OR_RETURN(truncate, call.number("truncate", UINT64_MAX));
  const std::string reason = call.query("reason");
  const std::string error = call.query("error");
  const std::string search = call.query("search");
  const auto deadline = std::chrono::steady_clock::now() + kMessageCallTime;
  MessageWriter rows(call, {false, truncate});
  rows.json.begin_object().key("items").begin_array();
  std::uint64_t left = count;
  const auto add = [&](const Browsed& message) -> Result<bool> {
    if (left == 0) return false;
    const std::optional<LastDeath> death = last_death_of(message.header.properties());
    if ((!reason.empty() && (!death || death->reason != reason)) || !contains_text(message, search))
      return true;
    if (!error.empty() && (!death || death->error.find(error) == std::string::npos)) return true;
    SEGUE_RETURN_IF_ERROR(rows.begin_message(message.header, message.body));
    rows.json.field("position", std::to_string(message.position)).field("id", message.id());
    if (message.state) {
      rows.json.field("state", state_name(*message.state))
          .field("delivery_count", std::uint64_t{message.delivery_count});
    }
    if (death) {
      rows.json.key("death")
          .begin_object()
          .field("reason", death->reason)
          .field("queue", death->queue);
      if (!death->error.empty()) rows.json.field("error", death->error);
      rows.json.field("time", death->time_ms).field("count", death->count).end_object();
    }
    rows.json.end_object();
    --left;
    return true;
  };
  std::uint64_t after = start;
  bool more = true;
  while (more && left > 0 && !rows.full() && std::chrono::steady_clock::now() < deadline) {
    SEGUE_ASSIGN_OR_RETURN(step, browse_page(call, after, add));
    more = step == Step::kRetryLater;
  }
  rows.json.end_array().field("next", std::to_string(after)).field("more", more);
  return ok(rows.json.end_object());
}

/// Republishes the browsed message with this id, and removes it once its copy is confirmed.
Reply redrive_one(Call& call, const RedrivePlan& plan, const std::string& id) {
  SEGUE_ASSIGN_OR_RETURN(position,
                         parse_number("the start of body.id", id.substr(0, id.find('-'))));
  std::uint64_t after = std::max<std::uint64_t>(position, 1) - 1;
  std::optional<Message> message;
  v1::Request removal;
  const auto find = [&](const Browsed& first) -> Result<bool> {
    if (first.id() == id) message = Message{first.header, std::string(first.body)};
    removal.mutable_remove_message()->set_queue(call["queue"]);
    removal.mutable_remove_message()->set_lane(first.lane);
    removal.mutable_remove_message()->set_position(first.position);
    removal.mutable_remove_message()->set_generation(first.generation);
    return false;
  };
  SEGUE_RETURN_IF_ERROR(browse_page(call, after, find).status());
  if (!message) return Status(Code::kNotFound, "the message is no longer in the queue");
  std::optional<v1::MessageHeader> header = redriven(plan, message->header);
  if (!header) return bad_request(kNotDeadLettered);
  message->header = *std::move(header);
  v1::Request check = removal;
  check.mutable_remove_message()->set_dry_run(true);
  SEGUE_RETURN_IF_ERROR(call.session.request(check).status());
  SEGUE_ASSIGN_OR_RETURN(outcomes, call.session.publish({&*message}));
  if (outcomes.front().code() == Code::kNoRoute)
    return no_such_object("queue", message->header.routing_key());
  SEGUE_RETURN_IF_ERROR(outcomes.front());
  if (const Status removed = call.session.request(removal).status(); !removed) {
    return bad_request(
        fmt::format("queue {} has received a copy, but the original was not removed: {}",
                    in_quotes(message->header.routing_key()), removed.message()));
  }
  return ok(JsonWriter()
                .begin_object()
                .field("moved", 1)
                .field("queue", message->header.routing_key())
                .end_object());
}

/// Republishes messages and acknowledges each original after its copy is confirmed. A failure can
/// therefore duplicate a message, but never lose one.
class Redrive {
 public:
  Redrive(ApiSession& session, RedrivePlan plan) : session_(session), plan_(std::move(plan)) {}

  Status run(MessageTaker& taker) {
    while (true) {
      SEGUE_ASSIGN_OR_RETURN(delivery, taker.next());
      if (!delivery) return flush();
      std::optional<v1::MessageHeader> header = redriven(plan_, delivery->message.header);
      if (!header) {
        skip(delivery->tag, kNotDeadLettered);
        continue;
      }
      delivery->message.header = *std::move(header);
      const std::size_t bytes = delivery->message.body.size() + header_bytes(*delivery);
      if (batch_.size() == kRedriveBatchMessages || batch_bytes_ + bytes > kRedriveBatchBytes) {
        SEGUE_RETURN_IF_ERROR(flush());
      }
      batch_bytes_ += bytes;
      batch_.push_back(*std::move(delivery));
    }
  }

  std::uint64_t moved = 0;
  /// The tags of the messages that stay in the queue, and the reason for the first.
  std::vector<std::uint64_t> skipped;
  std::string reason;

 private:
  static std::size_t header_bytes(const Delivery& delivery) {
    return delivery.message.header.ByteSizeLong();
  }
  void skip(std::uint64_t tag, const std::string& why) {
    if (skipped.empty()) reason = why;
    skipped.push_back(tag);
  }
  Status flush() {
    std::vector<const Message*> messages;
    for (const Delivery& delivery : batch_) messages.push_back(&delivery.message);
    SEGUE_ASSIGN_OR_RETURN(outcomes, session_.publish(messages));
    std::vector<std::uint64_t> confirmed;
    for (std::size_t i = 0; i < batch_.size(); ++i) {
      if (outcomes[i]) {
        confirmed.push_back(batch_[i].tag);
      } else {
        skip(batch_[i].tag, outcomes[i].message());
      }
    }
    batch_.clear();
    batch_bytes_ = 0;
    moved += confirmed.size();
    return session_.settle(confirmed, v1::OUTCOME_ACK);
  }

  ApiSession& session_;
  const RedrivePlan plan_;
  std::vector<Delivery> batch_;
  std::size_t batch_bytes_ = 0;
};

Reply redrive_messages(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(body, call.body());
  Members members(body, "body");
  members.only({"count", "to_queue", "id"});
  RedrivePlan plan;
  if (const std::string to = members.text("to_queue", ""); !to.empty()) plan.to_queue = to;
  MessageTaker taker(call, members.limit("count").value_or(kMaxMessagesPerCall));
  const std::string id = members.text("id", "");
  SEGUE_RETURN_IF_ERROR(members.status());
  if (plan.to_queue == call["queue"]) return bad_request("to_queue must be another queue");
  if (members.has("id")) return redrive_one(call, plan, id);
  Redrive redrive(call.session, plan);
  SEGUE_RETURN_IF_ERROR(redrive.run(taker));
  SEGUE_RETURN_IF_ERROR(call.session.settle(redrive.skipped, v1::OUTCOME_RELEASE));
  JsonWriter json;
  json.begin_object().field("moved", redrive.moved).field("remaining", taker.remaining());
  json.field("skipped", std::uint64_t{redrive.skipped.size()});
  if (!redrive.skipped.empty()) json.field("skipped_reason", redrive.reason);
  return ok(json.end_object());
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
          {"GET", "queues/{vhost}/{queue}/messages", browse_messages},
          {"POST", "queues/{vhost}/{queue}/redrive", redrive_messages},
          {"GET", "aliveness-test/{vhost}", test_aliveness}};
}

}  // namespace segue::router::api
