#include "node/shards/host/oldest_delivery.h"

#include <string>
#include <utility>

namespace segue::node {

namespace {

/// The console asks for a diagnosis every few seconds, so a larger message is not read for it.
constexpr std::uint64_t kMaxReadMessageBytes = 1U << 20U;
constexpr std::size_t kMaxNameBytes = 100;

void name_message(const KeySource& keys, const MessageRun& run, v1::OldestDelivery& oldest) {
  const std::string_view header = run.batch->header(run.begin);
  oldest.set_key(std::string(keys.find(header).substr(0, kMaxNameBytes)));
  v1::MessageHeader parsed;
  if (parsed.ParseFromArray(header.data(), static_cast<int>(header.size())))
    oldest.set_message_id(parsed.properties().message_id().substr(0, kMaxNameBytes));
}

}  // namespace

void OldestDelivery::send_with_status(PeerId peer, const Queue& queue, v1::QueueReply reply,
                                      bool hides_keys) {
  const Consumer* const holder =
      queue.unacked() > 0 ? subscriptions_.oldest_holder(queue) : nullptr;
  const Lane* const lane =
      holder != nullptr ? queues_.find(holder->unacked().first_queue()) : nullptr;
  if (lane == nullptr) return output_.queue_reply(peer, std::move(reply), {});

  const Unacked::Run& held = holder->unacked().by_number().begin()->second;
  v1::OldestDelivery& oldest = *reply.mutable_queue()->mutable_oldest_delivery();
  oldest.set_age_ms(std::uint64_t{held.age_seconds(subscriptions_.now())} * 1000);
  oldest.set_session(holder->session());
  oldest.set_is_from_get(holder->for_gets());
  const KeySource& keys = *queue.settings.key_source;
  const MessageWindow& window = lane->messages.window();
  const auto run = window.find_in_memory({held.first.value, held.first.value});
  if (run && !hides_keys) name_message(keys, *run, oldest);
  if (run || hides_keys || held.first > window.written_through() ||
      held.bytes / held.count > kMaxReadMessageBytes)
    return output_.queue_reply(peer, std::move(reply), {});

  damage_.load(held.queue, held.first, held.first, kMaxReadMessageBytes,
               [this, peer, keys,
                status = std::move(reply)](const Result<storage::LoadedMessages>& loaded) mutable {
                 if (loaded && !loaded->runs.empty()) {
                   name_message(keys, loaded->runs.front(),
                                *status.mutable_queue()->mutable_oldest_delivery());
                 }
                 output_.queue_reply(peer, std::move(status), {});
               });
}

}  // namespace segue::node
