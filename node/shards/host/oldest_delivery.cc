#include "node/shards/host/oldest_delivery.h"

#include <algorithm>
#include <chrono>
#include <functional>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

namespace segue::node {

namespace {

/// The console asks for a diagnosis every few seconds, so no more than this is read for one.
constexpr std::uint64_t kMaxReadBytes = 2U << 20U;
constexpr std::size_t kMaxNameBytes = 100;
constexpr int kMaxBlockedKeys = 3;
/// Limits the search in each lane, where many messages in backoff can have the same key, or none.
constexpr int kMaxVisitedBackoffs = 64;

/// A message whose key the diagnosis needs.
struct Wanted {
  const Lane* lane = nullptr;
  Sequence sequence;
  /// Copies from the message's header into the queue's description.
  std::function<void(std::string key, std::string id)> name;
};

/// A reply that waits for disk reads.
struct PendingStatus {
  PeerId peer;
  KeySource keys;
  v1::QueueReply reply;
  std::size_t reads = 1;  // includes send_with_status(), so that no read sends the reply early
};

/// `description` must outlive the result.
template <typename Description>
auto key_and_id_into(Description& description) {
  return [&description](std::string key, std::string id) {
    description.set_key(std::move(key));
    description.set_message_id(std::move(id));
  };
}

void name_message(const KeySource& keys, const MessageRun& run, const Wanted& message) {
  const std::string_view header = run.batch->header(run.begin);
  v1::MessageHeader parsed;
  if (!parsed.ParseFromArray(header.data(), static_cast<int>(header.size()))) parsed.Clear();
  message.name(std::string(keys.find(header).substr(0, kMaxNameBytes)),
               parsed.properties().message_id().substr(0, kMaxNameBytes));
}

/// Adds the lane's first messages in backoff to `blocked_keys`, as yet without their keys.
void add_blocked_keys(const Lane& lane, const FailureReasons& reasons,
                      v1::QueueDescription& description, std::vector<Wanted>& wanted) {
  std::set<MessageGroups::Key> seen;
  // After a restart, the groups do not know these messages until a consumer arrives.
  if (lane.groups->in_backoff() > 0) seen.insert(MessageGroups::kNoGroup);
  int visited = 0;
  for (const auto& [first, span] : lane.messages.backoffs().spans()) {
    for (std::uint64_t at = first; at <= span.last; ++at) {
      if (description.blocked_keys_size() == kMaxBlockedKeys || ++visited > kMaxVisitedBackoffs)
        return;
      const MessageGroups::Key group = lane.groups->key_at(Sequence{at});
      if (seen.contains(group)) continue;
      if (group != MessageGroups::kNoGroup) seen.insert(group);
      v1::BlockedKey& blocked = *description.add_blocked_keys();
      blocked.set_next_attempt_ms(span.until_ms);
      blocked.set_failure_reason(reasons.first_of(lane.messages.id(), {at, at}).reason);
      wanted.push_back({&lane, Sequence{at}, [&blocked](std::string key, const std::string&) {
                          blocked.set_key(std::move(key));
                        }});
    }
  }
}

/// Sends the reply once the last read has ended, without the blocked keys that are unknown or
/// repeated.
void end_read(PendingStatus& status, PeerOutput& output) {
  if (--status.reads > 0) return;
  auto& blocked = *status.reply.mutable_queue()->mutable_blocked_keys();
  std::set<std::string> seen{""};
  for (v1::BlockedKey& one : std::exchange(blocked, {})) {
    if (seen.insert(one.key()).second) blocked.Add(std::move(one));
  }
  output.queue_reply(status.peer, std::move(status.reply), {});
}

}  // namespace

void OldestDelivery::send_with_status(PeerId peer, const Queue& queue,
                                      const v1::QueueStatus& request,
                                      const storage::MessageStore& disk,
                                      const FailureReasons& reasons, v1::QueueReply reply) {
  const auto status = std::make_shared<PendingStatus>(
      PendingStatus{peer, *queue.settings.key_source, std::move(reply)});
  v1::QueueDescription& description = *status->reply.mutable_queue();
  std::vector<Wanted> wanted;

  // The list of queues that need attention does not ask for a diagnosis, but needs these numbers.
  if (const auto loop = find_timeout_loop(queue, disk)) {
    v1::RepeatedTimeout& repeated = *description.mutable_repeated_timeout();
    repeated.set_count(loop->count);
    repeated.set_timeout_ms(
        static_cast<std::uint64_t>(loop->timeout / std::chrono::milliseconds(1)));
    wanted.push_back({queues_.find(loop->lane), loop->sequence, key_and_id_into(repeated)});
  }
  const Consumer* const holder =
      request.diagnose() && queue.unacked() > 0 ? subscriptions_.oldest_holder(queue) : nullptr;
  if (const Lane* lane = holder ? queues_.find(holder->unacked().first_queue()) : nullptr) {
    const Unacked::Run& held = holder->unacked().by_number().begin()->second;
    v1::OldestDelivery& oldest = *description.mutable_oldest_delivery();
    oldest.set_age_ms(std::uint64_t{held.age_seconds(subscriptions_.now())} * 1000);
    oldest.set_session(holder->is_absent() ? 0 : holder->session());
    oldest.set_is_from_get(holder->for_gets());
    wanted.push_back({lane, held.first, key_and_id_into(oldest)});
  }
  if (!request.diagnose() || request.hides_keys()) return end_read(*status, output_);
  queue.each_lane([&](const Lane& lane) {
    if (lane.groups) add_blocked_keys(lane, reasons, description, wanted);
  });

  std::uint64_t budget = kMaxReadBytes;
  for (const Wanted& message : wanted) {
    const QueueId lane = message.lane->messages.id();
    const MessageWindow& window = message.lane->messages.window();
    const NumberRange one{message.sequence.value, message.sequence.value};
    if (const auto run = window.find_in_memory(one)) {
      name_message(status->keys, *run, message);
      continue;
    }
    if (message.sequence > window.written_through()) continue;
    const std::uint64_t bytes = window.body_bytes(lane, one, disk);
    if (bytes > budget) continue;
    budget -= bytes;
    ++status->reads;
    damage_.load(lane, message.sequence, message.sequence, kMaxReadBytes,
                 [this, status, message](const Result<storage::LoadedMessages>& loaded) {
                   if (loaded && !loaded->runs.empty())
                     name_message(status->keys, loaded->runs.front(), message);
                   end_read(*status, output_);
                 });
  }
  end_read(*status, output_);
}

}  // namespace segue::node
