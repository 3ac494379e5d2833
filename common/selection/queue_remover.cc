#include "common/selection/queue_remover.h"

#include <google/protobuf/util/message_differencer.h>

#include <algorithm>
#include <ranges>
#include <utility>

#include "common/base/random.h"
#include "common/base/range_set.h"
#include "common/proto_helpers/message_state.h"

namespace segue {

namespace {

std::uint64_t sequence_in(const FoundMessage& found) {
  return found.position & kBrowseSequenceMask;
}

/// Keeps in `matches` only the messages for which `is_kept` is true. Returns the others.
std::vector<FoundMessage> keep_only(Matches& matches, const auto& is_kept) {
  const auto others = std::ranges::stable_partition(matches.messages, is_kept);
  std::vector<FoundMessage> erased(std::from_range, others | std::views::as_rvalue);
  matches.messages.erase(others.begin(), others.end());
  return erased;
}

auto is_listed_in(const RangeSet& sequences) {
  return [&](const FoundMessage& found) { return sequences.contains(sequence_in(found)); };
}

bool is_same_message(const FoundMessage& one, const FoundMessage& other) {
  return one.body_bytes == other.body_bytes &&
         one.message.body.view() == other.message.body.view() &&
         google::protobuf::util::MessageDifferencer::Equals(one.message.header,
                                                            other.message.header);
}

}  // namespace

QueueRemover::QueueRemover(MessageSession& session, std::string queue, const MessageFilter& filter,
                           bool is_dry_run, Running running)
    : session_(session),
      queue_(std::move(queue)),
      filter_(filter),
      is_dry_run_(is_dry_run),
      // A match of state=ready must not be cancelled if a consumer has received it since the scan.
      includes_running_(running == Running::kCancel &&
                        filter.admits_state(state_name(v1::BrowseOk::STATE_UNSETTLED))) {}

Result<std::vector<FoundMessage>> QueueRemover::reserve(Matches& matches) {
  if (matches.messages.empty()) return std::vector<FoundMessage>();
  reservation_ = SystemRandom().next_u64();
  SEGUE_ASSIGN_OR_RETURN(taken, take(v1::TakeMessages::ACTION_RESERVE, matches));
  counts_.held += taken.held;
  if (taken.held == 0) taken.others.clear();
  return std::move(taken.others);
}

Status QueueRemover::remove(Matches copied) {
  if (reservation_ == 0 || is_dry_run_) return {};
  const std::uint64_t wanted = copied.messages.size();
  const Result<Taken> taken = take(v1::TakeMessages::ACTION_REMOVE, copied);
  reservation_ = 0;
  if (!taken) copied.messages.clear();
  count_removed(copied);
  counts_.unknown += wanted - copied.messages.size();
  return taken.status();
}

Status QueueRemover::purge(Matches& matches) {
  const std::uint64_t wanted = matches.messages.size();
  if (wanted == 0) return {};
  const Result<Taken> taken = take(v1::TakeMessages::ACTION_PURGE, matches);
  if (!taken) {
    if (is_unknown_outcome(taken.status())) counts_.unknown += wanted;
    return taken.status();
  }
  count_removed(matches);
  counts_.running += taken->running;
  counts_.held += taken->held;
  if (taken->was_repeated) counts_.unknown += wanted - matches.messages.size() - taken->held;
  return {};
}

Status QueueRemover::retry(Matches& matches) {
  if (matches.messages.empty()) return {};
  SEGUE_RETURN_IF_ERROR(take(v1::TakeMessages::ACTION_RETRY, matches).status());
  counts_.retried += matches.messages.size();
  return {};
}

void QueueRemover::count_removed(const Matches& matches) {
  counts_.removed += matches.messages.size();
  if (matches.start.is_in_delayed) counts_.delayed += matches.messages.size();
}

Result<QueueRemover::Taken> QueueRemover::predict(v1::TakeMessages::Action action,
                                                  Matches& matches) const {
  if (!matches.start.is_in_delayed && !matches.messages.front().state)
    return Status(Code::kNotImplemented, "the queue is a stream, which keeps its messages");
  Taken result;
  result.others = keep_only(matches, [&](const FoundMessage& found) {
    if (action == v1::TakeMessages::ACTION_RETRY)
      return found.state == v1::BrowseOk::STATE_IN_BACKOFF;
    return includes_running_ || found.state != v1::BrowseOk::STATE_UNSETTLED;
  });
  result.held = result.others.size();
  for (const FoundMessage& found : matches.messages) {
    if (found.state == v1::BrowseOk::STATE_UNSETTLED) ++result.running;
  }
  return result;
}

Result<QueueRemover::Taken> QueueRemover::take(v1::TakeMessages::Action action, Matches& matches) {
  if (is_dry_run_) return predict(action, matches);
  Taken result;
  while (true) {
    RangeSet sequences;
    for (const FoundMessage& found : matches.messages)
      sequences.add({sequence_in(found), sequence_in(found)});
    v1::Request request;
    v1::TakeMessages& wanted = *request.mutable_take_messages();
    wanted.set_queue(queue_);
    wanted.set_lane(matches.lane);
    wanted.set_generation(matches.generation);
    wanted.set_action(action);
    wanted.set_includes_running(includes_running_);
    wanted.set_reservation(reservation_);
    for (const std::string& field : filter_.fields()) wanted.add_filter_fields(field);
    write_ranges(sequences.ranges(), wanted.mutable_positions());
    const Result<v1::Reply> reply = session_.call(request);
    if (!reply) {
      // One repeat is enough for a restart or a failover, because it waits for the node.
      if (!is_unknown_outcome(reply.status()) || std::exchange(result.was_repeated, true))
        return reply.status();
      continue;
    }
    const v1::TakeMessagesOk& answer = reply->take_messages_ok();
    if (answer.is_outdated() && !matches.messages.empty()) {
      SEGUE_RETURN_IF_ERROR(refresh(action, matches));
      continue;
    }
    sequences.clear();
    for (const v1::Range& range : answer.taken()) sequences.add({range.first(), range.last()});
    result.others = keep_only(matches, is_listed_in(sequences));
    result.held = answer.held();
    result.running = answer.running();
    return result;
  }
}

Status QueueRemover::refresh(v1::TakeMessages::Action action, Matches& matches) {
  SEGUE_ASSIGN_OR_RETURN(queue, session_.describe(queue_));
  // A transient queue may have lost the copied messages, and have equal ones in their positions.
  if (action == v1::TakeMessages::ACTION_REMOVE && !queue.durable()) matches.messages.clear();
  // If the scan omitted the bodies, two different messages can have equal headers and sizes. Apply
  // the filter again, so that a message that the user did not select is never removed.
  QueueScan scan(session_, {.queue = queue_,
                            .filter = matches.omits_bodies ? filter_ : MessageFilter(),
                            .start = matches.start,
                            .only_delayed = true,
                            .includes_new = true,
                            .needs_bodies = !matches.omits_bodies});
  RangeSet unchanged;
  std::optional<std::uint64_t> generation;
  auto next = matches.messages.begin();
  while (next != matches.messages.end() && scan.has_more()) {
    SEGUE_ASSIGN_OR_RETURN(page, scan.next(kMaxTakenMessages));
    if (page.lane != matches.lane) break;
    if (!generation) generation = page.generation;  // after a further restart, the take fails again
    for (const FoundMessage& found : page.messages) {
      while (next != matches.messages.end() && sequence_in(*next) < sequence_in(found)) ++next;
      if (next != matches.messages.end() && sequence_in(*next) == sequence_in(found) &&
          is_same_message(*next, found))
        unchanged.add({sequence_in(found), sequence_in(found)});
    }
  }
  matches.generation = generation.value_or(0);
  keep_only(matches, is_listed_in(unchanged));
  return {};
}

}  // namespace segue
