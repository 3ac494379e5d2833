#include "router/protocols/amqp/channel_table.h"

#include <fmt/format.h>

#include <algorithm>

namespace segue::router::amqp {

void ChannelTable::on_frame(const Frame& frame) {
  const auto entry = channels_.try_emplace(frame.channel, context_, frame.channel).first;
  entry->second.on_frame(frame);
  if (entry->second.unused()) channels_.erase(entry);
}

Consumers* ChannelTable::consumers_of(std::uint64_t consumer) {
  const auto found = context_.consumer_channels.find(consumer);
  if (found == context_.consumer_channels.end()) return nullptr;
  return &channels_.at(found->second).open().consumers();
}

void ChannelTable::on_timed_out(const v1::ConsumerCancelled& notice) {
  // The node has paused a running consumer, so its channel closes even if the ack has just arrived.
  const auto running = context_.consumer_channels.find(notice.consumer());
  const auto found =
      running != context_.consumer_channels.end()
          ? channels_.find(running->second)
          : std::ranges::find_if(channels_, [&](const auto& entry) {
              return entry.second.is_open() &&
                     entry.second.open().tags().contains(notice.consumer(), notice.timed_out_tag());
            });
  if (found == channels_.end()) return;
  found->second.fail(Status(Code::kPreconditionFailed,
                            fmt::format("delivery acknowledgement on channel {} timed out. {}",
                                        found->first, notice.reason().text())),
                     MethodId::kNone);
}

void ChannelTable::on_delivery(const DeliveredBatch& batch) {
  if (Consumers* const consumers = consumers_of(batch.consumer())) consumers->on_delivery(batch);
}

void ChannelTable::on_session_frame(const v1::RouterFrame& frame, const SharedBytes& bodies) {
  if (frame.has_reply()) {
    // The next event may be a delivery to the consumer that this reply starts.
    run();
  } else if (frame.has_confirm()) {
    context_.batches.on_confirm(
        frame.confirm(), [&](ChannelNumber number, NumberRange numbers, const v1::Error* error) {
          Channel& channel = channels_.at(number);
          const Status status = channel.open().publisher().on_outcome(numbers, error);
          if (!status) channel.fail(status, MethodId::kBasicPublish);
          context_.runnable.insert(number);
        });
  } else if (frame.has_return_message()) {
    Channel& channel = channels_.at(context_.batches.channel_of(frame.return_message().seq()));
    channel.open().publisher().on_return(frame.return_message(), bodies);
  } else if (frame.consumer_cancelled().timed_out_tag() != 0) {
    on_timed_out(frame.consumer_cancelled());
  } else if (frame.has_consumer_cancelled()) {
    if (context_.fail_if_restarted(frame.consumer_cancelled().reason())) return;
    const std::uint64_t consumer = frame.consumer_cancelled().consumer();
    if (Consumers* consumers = consumers_of(consumer)) consumers->on_cancelled(consumer);
  }
}

void ChannelTable::run() {
  if (context_.order.take_due()) {
    for (const auto& [number, channel] : channels_) {
      if (!channel.idle()) context_.runnable.insert(number);
    }
  }
  if (!context_.awaiting_output.empty() &&
      (!context_.delivering || !context_.socket.replies_backed_up())) {
    context_.runnable.merge(std::exchange(context_.awaiting_output, {}));
  }
  while (!context_.runnable.empty()) {
    for (const ChannelNumber number : std::exchange(context_.runnable, {})) {
      const auto entry = channels_.find(number);
      if (entry == channels_.end()) continue;
      entry->second.run();
      if (entry->second.unused()) channels_.erase(entry);
    }
    if (context_.must_yield()) break;
  }
}

void ChannelTable::stop_consuming(bool input_ended) {
  for (auto& [number, channel] : channels_) channel.stop_consuming(input_ended);
}

void ChannelTable::clear() {
  channels_.clear();
  context_.consumer_channels.clear();
  context_.auto_delete_consumers.clear();
  context_.queued_bytes = 0;
}

bool ChannelTable::idle() const {
  return std::ranges::all_of(channels_, [](const auto& entry) { return entry.second.idle(); });
}

bool ChannelTable::may_defer_settlements() const {
  return std::ranges::any_of(
      channels_, [](const auto& entry) { return entry.second.may_defer_settlements(); });
}

std::uint64_t ChannelTable::memory_bytes() const {
  std::uint64_t bytes = context_.queued_bytes;
  for (const auto& [number, channel] : channels_) bytes += channel.memory_bytes();
  return bytes;
}

void ChannelTable::describe(v1::SessionDescription& session) const {
  for (const auto& [number, channel] : channels_) {
    if (channel.is_open()) *session.add_channel_details() = channel.open().describe();
  }
  session.set_channels(static_cast<std::uint32_t>(session.channel_details_size()));
}

}  // namespace segue::router::amqp
