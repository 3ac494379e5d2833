// Browsing, redriving, retrying and removing the messages of a queue that match a filter.

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <functional>

#include "common/base/checksum.h"
#include "common/json/reader/json_members.h"
#include "common/proto_helpers/message_state.h"
#include "common/selection/message_mover.h"
#include "common/selection/removal_preview.h"
#include "router/api/message_writer.h"
#include "router/api/routes.h"

namespace segue::router::api {

namespace {

// A browse shows only a few messages, so it reads less at a time than a redrive or a removal.
constexpr std::uint64_t kShownPageBytes = 64 << 10;
constexpr const char* kNotDeadLettered = "the message was not dead-lettered; specify to_queue";
constexpr const char* kFromDelayQueue =
    "the original queue only delayed the message, and has neither a consumer nor a TTL; specify "
    "to_queue";
constexpr const char* kAfterHeld = "an earlier message with the same key is held";

class ApiMessageSession final : public MessageSession {
 public:
  explicit ApiMessageSession(Call& call) : call_(call) {}

  Result<v1::Reply> request(const v1::Request& request, std::string& bodies) override {
    return call_.session.request(request, &bodies);
  }
  std::vector<Status> publish(const std::vector<StoredMessage>& messages) override {
    std::vector<Status> outcomes;
    while (outcomes.size() < messages.size()) {
      const std::vector<Status> more = publish_batch(messages, outcomes.size());
      outcomes.insert(outcomes.end(), more.begin(), more.end());
      const auto unknown = std::find_if(more.begin(), more.end(), is_unknown_outcome);
      if (unknown != more.end())
        outcomes.resize(messages.size(), Status(Code::kResourceError, unknown->message()));
    }
    return outcomes;
  }
  bool must_pause() override { return call_.must_pause(); }

 private:
  /// Publishes one batch, starting at `first`. It is small enough for a session's initial credit.
  std::vector<Status> publish_batch(const std::vector<StoredMessage>& messages, std::size_t first) {
    constexpr std::size_t kMaxMessages = 128;
    constexpr std::size_t kMaxBytes = 32 << 10;
    std::vector<Message> batch;
    std::size_t bytes = 0;
    for (std::size_t i = first; i < std::min(messages.size(), first + kMaxMessages); ++i) {
      bytes += messages[i].body.size() + messages[i].header.ByteSizeLong();
      if (i > first && bytes > kMaxBytes) break;
      batch.push_back({messages[i].header, std::string(messages[i].body.view())});
    }
    std::vector<const Message*> pointers;
    pointers.reserve(batch.size());
    for (const Message& message : batch) pointers.push_back(&message);
    Result<std::vector<Status>> outcomes = call_.session.publish(pointers);
    if (outcomes) return std::move(*outcomes);
    // The session has ended before the confirms arrived.
    return {batch.size(), Status(Code::kTimeout, outcomes.status().message())};
  }

  Call& call_;
};

/// Identifies the message even if a resize has given its position to another one. The id of a
/// delayed message starts with "d".
std::string id_of(const Matches& matches, const FoundMessage& found) {
  return fmt::format("{}{}-{:x}", matches.start.is_in_delayed ? "d" : "", found.position,
                     xxh3_64(found.message.body.view()) ^
                         xxh3_64(found.message.header.properties().message_id()) ^ matches.lane);
}

void write_state(JsonWriter& json, const FoundMessage& found) {
  if (found.state) {
    json.field("state", state_name(*found.state))
        .field("delivery_count", std::uint64_t{found.delivery_count});
  }
  if (found.due_ms != 0) json.field("state", kDelayedState).field("due_ms", found.due_ms);
  if (found.next_attempt_ms != 0) json.field("next_attempt_ms", found.next_attempt_ms);
  if (!found.failure_reason.empty()) json.field("failure_reason", found.failure_reason);
  const std::optional<LastDeath> death = last_death_of(found.message.header.properties());
  if (!death) return;
  json.key("death").begin_object().field("reason", death->reason).field("queue", death->queue);
  if (!death->error.empty()) json.field("error", death->error);
  json.field("time", death->time_ms).field("count", death->count).end_object();
}

Reply browse_messages(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(after, call.number("after", 0));
  SEGUE_ASSIGN_OR_RETURN(left, call.number("count", 20));
  SEGUE_ASSIGN_OR_RETURN(truncate, call.number("truncate", UINT64_MAX));
  MessageFilter filter;
  SEGUE_RETURN_IF_ERROR(filter.add(call.url.filters));
  filter.require("last-reason", call.query("reason"));
  filter.require("error", call.query("error"));
  filter.require("text", call.query("search"));
  const bool is_delayed = filter.admits_only_delayed();
  ApiMessageSession session(call);
  QueueScan scan(session, {.queue = call["queue"],
                           .filter = std::move(filter),
                           .start = {.is_in_delayed = is_delayed, .after = after},
                           .only_delayed = is_delayed,
                           .includes_new = true,
                           .page_bytes = kShownPageBytes});
  MessageWriter rows(call, {false, truncate});
  rows.json.begin_object().key("items").begin_array();
  while (scan.has_more() && left > 0 && !rows.full()) {
    SEGUE_ASSIGN_OR_RETURN(matches, scan.next(left));
    left -= matches.messages.size();
    for (const FoundMessage& found : matches.messages) {
      SEGUE_RETURN_IF_ERROR(rows.begin_message(found.message.header, found.message.body.view(),
                                               found.failure_reason.size()));
      rows.json.field("position", std::to_string(found.position))
          .field("id", id_of(matches, found));
      write_state(rows.json, found);
      rows.json.end_object();
    }
    if (session.must_pause()) break;
  }
  rows.json.end_array().field("next", std::to_string(scan.cursor().after));
  return ok(rows.json.field("more", scan.has_more()).end_object());
}

/// The JSON fields with which a redrive, a retry or a removal selects its messages.
struct Selection {
  MessageFilter filter;
  std::optional<std::string> id;
  std::optional<ScanCursor> start;
  bool is_checking = false;  // `start` continues reach_of_negation(), and nothing was removed yet
  std::set<std::uint64_t> held_keys;
  std::uint64_t count = 0;
  bool is_dry_run = false;
  bool needs_bodies = false;
};

Result<Selection> read_selection(const Call& call, Members& members) {
  // Ignoring a filter or a dry run would affect messages that the caller has not meant.
  if (!call.url.query.empty())
    return bad_request("this request takes its parameters in the JSON body, not in the URL");
  Selection selection;
  const std::vector<std::string> expressions = members.texts("filter");
  if (members.has("id")) selection.id = members.text("id");
  const std::string after = members.text("after", "");
  selection.count = std::min(members.limit("count").value_or(UINT64_MAX), kMaxMessagesPerCall);
  selection.is_dry_run = members.boolean("dry_run", false);
  SEGUE_RETURN_IF_ERROR(members.status());
  SEGUE_RETURN_IF_ERROR(selection.filter.add(expressions));
  if (selection.id && !expressions.empty()) return bad_request("specify either id or filter");
  if (after.empty()) return selection;
  const std::vector<std::string_view> parts = split(after, '.');
  if (parts.size() < 5) return bad_request("after must be the member `next` of the last reply");
  ScanCursor& start = selection.start.emplace();
  start.is_in_delayed = parts[0].ends_with('d');
  selection.is_checking = parts[0].starts_with('c');
  std::size_t part = 0;
  for (std::uint64_t* number : {&start.partition, &start.after, &start.lane, &start.lane_end}) {
    SEGUE_ASSIGN_OR_RETURN(parsed, parse_number("after", parts[++part]));
    *number = parsed;
  }
  while (++part < parts.size()) {
    SEGUE_ASSIGN_OR_RETURN(key, parse_number("after", parts[part]));
    selection.held_keys.insert(key);
  }
  return selection;
}

/// Writes the JSON members `next` and `more`. The client sends `next` back as `after`.
void write_next(JsonWriter& json, const Selection& next, bool has_more) {
  const ScanCursor& at = *next.start;
  json.field("next",
             fmt::format("{}{}.{}.{}.{}.{}{}{}", next.is_checking ? "c" : "",
                         at.is_in_delayed ? "d" : "r", at.partition, at.after, at.lane, at.lane_end,
                         next.held_keys.empty() ? "" : ".", fmt::join(next.held_keys, ".")));
  json.field("more", has_more);
}

/// Returns the browsed message with this id.
Result<Matches> find_message(MessageSession& session, const std::string& queue,
                             const std::string& id) {
  const bool is_delayed = id.starts_with('d');
  const std::string number = id.substr(0, id.find('-')).substr(is_delayed ? 1 : 0);
  SEGUE_ASSIGN_OR_RETURN(position, parse_number("the start of body.id", number));
  const ScanCursor start{.is_in_delayed = is_delayed,
                         .after = std::max<std::uint64_t>(position, 1) - 1};
  QueueScan scan(session, {.queue = queue, .start = start, .page_bytes = 1});
  SEGUE_ASSIGN_OR_RETURN(matches, scan.next(1));
  if (matches.messages.empty() || id_of(matches, matches.messages.front()) != id)
    return Status(Code::kNotFound, "the message is no longer in the queue");
  return std::move(matches);
}

Status not_taken(const QueueRemover::Counts& counts) {
  return {Code::kNotFound, counts.held > 0 ? "a consumer or another redrive holds the message"
                                           : "the message is no longer in the queue"};
}

/// Passes the matches to `act` until the call must end. `left` returns how many it still wants.
/// Advances `selection.start`, and returns true if more messages follow.
Result<bool> act_on_matches(MessageSession& session, const Call& call, Selection& selection,
                            const std::function<std::uint64_t()>& left,
                            const std::function<Status(Matches&)>& act) {
  QueueScan scan(session, {.queue = call["queue"],
                           .filter = selection.filter,
                           .start = selection.start.value_or(ScanCursor()),
                           .needs_bodies = selection.needs_bodies});
  while (scan.has_more() && left() > 0) {
    SEGUE_ASSIGN_OR_RETURN(matches, scan.next(left()));
    SEGUE_RETURN_IF_ERROR(act(matches));
    if (session.must_pause()) break;
  }
  selection.start = scan.cursor();
  return scan.has_more();
}

/// Adds to an error what the call has done before it.
Status with_progress(const Status& error, std::string_view verb, std::uint64_t done,
                     std::uint64_t unknown) {
  if (done + unknown == 0) return error;
  return {error.code(), fmt::format("{}; messages {} before that: {}, with an unknown outcome: {}",
                                    error.message(), verb, done, unknown)};
}

Reply redrive_one(MessageSession& session, const Call& call, const std::string& id,
                  const MessageMover::Options& options) {
  SEGUE_ASSIGN_OR_RETURN(matches, find_message(session, call["queue"], id));
  if (matches.start.is_in_delayed) return bad_request("the message is delayed, and not yet due");
  const auto header = redriven(options.plan, matches.messages.front().message.header);
  if (!header) return bad_request(kNotDeadLettered);
  const std::string& queue = header->direct_queue();
  MessageMover mover(session, call["queue"], options);
  const Status moved = mover.move(std::move(matches));
  const QueueWriter::Counts& written = mover.written();
  if (written.unknown > 0) {
    return bad_request(
        fmt::format("queue {} may have received a copy, so a repeat may duplicate the message: {}",
                    in_quotes(queue), written.first_failure.message()));
  }
  if (mover.removed().unknown > 0) {
    return bad_request(fmt::format(
        "queue {} has received a copy, but the original may remain or have been delivered",
        in_quotes(queue)));
  }
  if (mover.from_delay_queue() > 0) return bad_request(kFromDelayQueue);
  if (written.unroutable > 0) return no_such_object("queue", queue);
  SEGUE_RETURN_IF_ERROR(written.first_failure);
  SEGUE_RETURN_IF_ERROR(moved);
  if (written.stored == 0) return not_taken(mover.removed());
  JsonWriter json;
  json.begin_object().field("moved", 1).field("queue", queue).field("rerouted", written.rerouted);
  return ok(json.end_object());
}

Reply redrive_messages(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(body, call.body());
  Members members(body, "body");
  members.only({"count", "to_queue", "id", "filter", "dry_run", "force", "after"});
  MessageMover::Options options;
  options.force = members.boolean("force", false);
  if (const std::string to = members.text("to_queue", ""); !to.empty()) options.plan.to_queue = to;
  Result<Selection> selection = read_selection(call, members);
  if (!selection) return selection.status();
  if (options.plan.to_queue == call["queue"]) return bad_request("to_queue must be another queue");
  if (selection->is_checking) return bad_request("after must come from a redrive");
  selection->needs_bodies = true;
  options.dry_run = selection->is_dry_run;
  options.filter = selection->filter;
  options.held_keys = selection->held_keys;
  ApiMessageSession session(call);
  if (selection->id) return redrive_one(session, call, *selection->id, options);

  MessageMover mover(session, call["queue"], options);
  const Result<bool> has_more = act_on_matches(
      session, call, *selection,
      [&] { return mover.may_continue() ? selection->count - mover.attempted() : 0; },
      [&](Matches& matches) { return mover.move(std::move(matches)); });
  const QueueWriter::Counts& written = mover.written();
  const std::uint64_t unknown = written.unknown + mover.removed().unknown;
  if (!has_more) return with_progress(has_more.status(), "moved", written.stored, unknown);
  JsonWriter json;
  selection->held_keys = mover.held_keys();
  write_next(json.begin_object(), *selection, *has_more);
  const Result<v1::QueueDescription> source = session.describe(call["queue"]);
  const std::uint64_t ready = source ? source->ready() : 0;
  json.field("moved", written.stored).field("remaining", ready - std::min(ready, mover.failed()));
  json.field("skipped", mover.failed() - written.unknown).field("held", mover.removed().held);
  json.field("unknown", unknown).field("rerouted", written.rerouted);
  if (mover.failed() + unknown > 0) {
    json.field("skipped_reason", written.failed() > 0 ? written.first_failure.message()
                                 : unknown > 0        ? "the originals may not have been removed"
                                 : mover.after_held() > 0       ? kAfterHeld
                                 : mover.from_delay_queue() > 0 ? kFromDelayQueue
                                                                : kNotDeadLettered);
  }
  return ok(json.end_object());
}

Reply remove_messages(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(body, call.body());
  Members members(body, "body");
  members.only({"count", "id", "filter", "dry_run", "force", "running", "after"});
  const auto running = members.boolean("running", false) ? QueueRemover::Running::kCancel
                                                         : QueueRemover::Running::kKeep;
  const bool is_forced = members.boolean("force", false);
  Result<Selection> selection = read_selection(call, members);
  if (!selection) return selection.status();
  if (!selection->id && selection->filter.empty())
    return bad_request(
        "the filter is empty; purge the queue to remove all waiting messages, or select all "
        "running jobs with state=unsettled");
  SEGUE_RETURN_IF_ERROR(selection->filter.check_values());
  ApiMessageSession session(call);
  QueueRemover remover(session, call["queue"], selection->filter, selection->is_dry_run, running);
  const QueueRemover::Counts& counts = remover.counts();
  JsonWriter json;
  json.begin_object();
  if (!selection->start || selection->is_checking) {
    SEGUE_ASSIGN_OR_RETURN(
        reach,
        is_forced ? FilterReach::kSome
                  : reach_of_negation(session, call["queue"], selection->filter, selection->start));
    if (reach == FilterReach::kEverything) {
      if (!selection->is_dry_run)
        return bad_request(fmt::format("{}; check it, or add \"force\": true", kMatchesEverything));
      json.field("needs_force", true);
    }
    selection->is_checking = reach == FilterReach::kUndecided;
    if (!selection->is_checking) selection->start = ScanCursor{.is_in_delayed = true};
  }
  if (selection->is_checking) {
    write_next(json, *selection, /*has_more=*/true);
  } else if (selection->id) {
    SEGUE_ASSIGN_OR_RETURN(matches, find_message(session, call["queue"], *selection->id));
    SEGUE_RETURN_IF_ERROR(remover.purge(matches));
    if (counts.removed == 0) return not_taken(counts);
  } else {
    const Result<bool> has_more = act_on_matches(
        session, call, *selection, [&] { return selection->count - counts.removed; },
        [&](Matches& matches) { return remover.purge(matches); });
    if (!has_more)
      return with_progress(has_more.status(), "removed", counts.removed, counts.unknown);
    write_next(json, *selection, *has_more);
  }
  json.field("removed", counts.removed)
      .field("delayed", counts.delayed)
      .field("running", counts.running);
  return ok(json.field("held", counts.held).field("unknown", counts.unknown).end_object());
}

Reply retry_messages(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(body, call.body());
  Members members(body, "body");
  members.only({"count", "id", "filter", "dry_run", "after"});
  Result<Selection> selection = read_selection(call, members);
  if (!selection) return selection.status();
  SEGUE_RETURN_IF_ERROR(selection->filter.check_values());
  ApiMessageSession session(call);
  QueueRemover remover(session, call["queue"], selection->filter, selection->is_dry_run);
  const std::uint64_t& retried = remover.counts().retried;
  JsonWriter json;
  json.begin_object();
  if (selection->id) {
    SEGUE_ASSIGN_OR_RETURN(matches, find_message(session, call["queue"], *selection->id));
    SEGUE_RETURN_IF_ERROR(remover.retry(matches));
    if (retried == 0) return Status(Code::kNotFound, "the message is not in retry backoff");
  } else {
    selection->filter = selection->filter.only_in_backoff();
    const Result<bool> has_more = act_on_matches(
        session, call, *selection, [&] { return selection->count - retried; },
        [&](Matches& matches) { return remover.retry(matches); });
    if (!has_more) return with_progress(has_more.status(), "retried", retried, /*unknown=*/0);
    write_next(json, *selection, *has_more);
  }
  return ok(json.field("retried", retried).end_object());
}

}  // namespace

Reply preview_queue_removal(Call& call, QueueRemoval removal) {
  if (call.flag("if-empty") || call.flag("if-unused"))
    return bad_request("a dry run cannot be combined with if-empty or if-unused");
  ApiMessageSession session(call);
  SEGUE_ASSIGN_OR_RETURN(preview, preview_removal(session, call["queue"], removal));
  JsonWriter json;
  preview.write(json.begin_object());
  return ok(json.end_object());
}

Routes selection_routes() {
  return {{"GET", "queues/{vhost}/{queue}/messages", browse_messages},
          {"POST", "queues/{vhost}/{queue}/redrive", redrive_messages},
          {"POST", "queues/{vhost}/{queue}/remove", remove_messages},
          {"POST", "queues/{vhost}/{queue}/retry", retry_messages}};
}

}  // namespace segue::router::api
