#include "common/selection/queue_scan.h"

#include <algorithm>
#include <utility>

#include "common/base/range_set.h"
#include "common/messages/message_ids.h"
#include "common/messages/redrive.h"
#include "common/proto_helpers/message_state.h"

namespace segue {

namespace {

MessageStatus status_of_found(const FoundMessage& found) {
  return {.state = found.state ? state_name(*found.state) : kDelayedState,
          .failure_reason = found.failure_reason};
}

}  // namespace

Result<Matches> QueueScan::next(std::uint64_t max_count) {
  if (unread_.empty() && cursor_.has_more()) SEGUE_RETURN_IF_ERROR(read_page());
  Matches matches = page_;
  const MessageFilter::KeyOf key = [this](const auto& header) -> std::optional<std::string> {
    const Result<std::optional<std::string>> found = key_of(header);
    if (found && *found) return *found;
    ++unmatchable_.without_key;
    return std::nullopt;
  };
  while (!unread_.empty() && matches.messages.size() < std::min(max_count, kMaxTakenMessages)) {
    FoundMessage& found = unread_.front();
    const bool is_match = options_.filter.matches(found.message.header, found.message.body.view(),
                                                  key, status_of_found(found));
    unmatched_bytes_ = is_match ? 0 : unmatched_bytes_ + found.body_bytes;
    if (is_match && page_.omits_bodies && options_.needs_bodies) {
      // Read the rest of the page again, with its bodies.
      cursor_.rewind(page_.start);
      unread_.clear();
      break;
    }
    ++scanned_;
    page_.start.after = found.position;
    if (is_match) matches.messages.push_back(std::move(found));
    unread_.pop_front();
    if (session_.must_pause()) break;
  }
  SEGUE_RETURN_IF_ERROR(key_error_);
  return matches;
}

bool QueueScan::can_omit_bodies() const {
  // A wanted body costs a second read, so search without bodies only while matches are rare.
  constexpr std::uint64_t kRareMatchBytes = 1 << 20;
  return options_.filter.ignores_bodies() &&
         (!options_.needs_bodies || unmatched_bytes_ >= kRareMatchBytes);
}

Status QueueScan::read_page() {
  v1::Request request;
  v1::Browse& browse = *request.mutable_browse();
  browse.set_queue(options_.queue);
  cursor_.select_page(browse);
  browse.set_max_bytes(options_.page_bytes);
  browse.set_omits_bodies(can_omit_bodies());
  // Otherwise the node would wait for its commits, which a stalled disk can delay for long.
  browse.set_skips_uncommitted(browse.omits_bodies());
  std::string bodies;
  SEGUE_ASSIGN_OR_RETURN(reply, session_.request(request, bodies));
  const v1::BrowseOk& page = reply.browse_ok();
  if (page.has_batch() && !browse.delayed() && page.states().empty() &&
      options_.filter.tests_state()) {
    return {Code::kNotImplemented,
            "the queue is a stream, whose messages have no state, such as retry backoff"};
  }
  if (browse.omits_bodies() && options_.needs_bodies && page.corrupt() > 0) {
    // Read the page again now. A rewind after a match would count corrupt messages twice.
    unmatched_bytes_ = 0;
    return {};
  }
  unmatchable_.corrupt += page.corrupt();
  const auto [wanted, end] = cursor_.advance(page);
  page_ = {end, page.lane(), page.generation(), {}, browse.omits_bodies()};
  std::vector<StoredMessage> messages =
      messages_of(page.batch(), SharedBytes::from(std::move(bodies)));
  int index = 0;
  for (const v1::Range& range : page.positions()) {
    for (std::uint64_t position = range.first(); position <= range.last(); ++position, ++index) {
      const std::uint64_t sequence = position & kBrowseSequenceMask;
      if (sequence < wanted.first || sequence > wanted.last) continue;
      FoundMessage found{std::move(messages.at(static_cast<std::size_t>(index))), position};
      if (index < page.states_size()) found.state = page.states(index);
      if (index < page.delivery_counts_size()) found.delivery_count = page.delivery_counts(index);
      if (index < page.due_ms_size()) found.due_ms = page.due_ms(index);
      if (index < page.next_attempt_ms_size()) found.next_attempt_ms = page.next_attempt_ms(index);
      if (index < page.failure_reasons_size()) found.failure_reason = page.failure_reasons(index);
      found.body_bytes =
          index < page.body_sizes_size() ? page.body_sizes(index) : found.message.body.size();
      unread_.push_back(std::move(found));
    }
  }
  if (!unread_.empty()) page_.start.after = unread_.front().position - 1;
  return {};
}

std::optional<KeySource> QueueScan::key_source_for(const std::string& queue) {
  const auto [known, is_new] = key_sources_.try_emplace(queue);
  if (!is_new) return known->second;
  const Result<v1::QueueDescription> description = session_.describe(queue);
  if (description) {
    known->second = key_source_of(*description).value_or(KeySource());
  } else if (description.status().code() != Code::kNotFound &&
             description.status().code() != Code::kAccessRefused) {
    key_error_ = description.status();
  }
  return known->second;
}

Result<std::optional<std::string>> QueueScan::key_of(const v1::MessageHeader& header) {
  std::optional<KeySource> source = key_source_for(options_.queue);
  std::optional<v1::MessageHeader> original;
  if (source && source->kind() == KeySource::Kind::kGroupId) original = redriven({}, header);
  if (original) source = key_source_for(original->direct_queue());
  SEGUE_RETURN_IF_ERROR(key_error_);
  if (!source) return std::optional<std::string>();
  const std::string serialized = (original ? *original : header).SerializeAsString();
  return std::optional<std::string>(header_text(source->find(serialized)));
}

}  // namespace segue
