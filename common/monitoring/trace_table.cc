#include "common/monitoring/trace_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>

#include "common/base/tenant_share.h"
#include "common/messages/message_ids.h"
#include "common/names/mqtt_topics.h"

namespace segue {

namespace {

constexpr std::size_t kMaxTraceOutputBytes = 192 << 10;
constexpr std::size_t kMaxTracedTextBytes = 255;
/// Scanning this many header bytes costs as much as examining a small message, and an event costs
/// as much as kTraceEventCost of them.
constexpr std::size_t kTracedBytesPerMessage = 256;
constexpr std::int64_t kTraceEventCost = 10;

std::string traced_topic(std::string_view header) {
  return topic_of_message(find_routing_key(header), find_mqtt_topic(header));
}

bool is_traced(const v1::Trace& terms, std::string_view header) {
  if (!terms.message_id().empty() && find_message_id(header) != terms.message_id()) return false;
  if (terms.has_routing_key() && find_routing_key(header) != terms.routing_key()) return false;
  if (!terms.topic_filter().empty() &&
      (find_exchange(header) != terms.topic_exchange() ||
       !filter_matches(terms.topic_filter(), traced_topic(header))))
    return false;
  if (terms.header_name().empty()) return true;
  const std::string_view value = find_header(header, terms.header_name());
  return !value.empty() &&
         (terms.header_value().empty() || header_text(value) == terms.header_value());
}

v1::TraceEvent event_about(std::string_view header) {
  const auto cut = [](std::string_view text) {
    return std::string(text.substr(0, kMaxTracedTextBytes));
  };
  v1::TraceEvent event;
  event.set_message_id(cut(find_message_id(header)));
  event.set_exchange(cut(find_exchange(header)));
  event.set_routing_key(cut(find_routing_key(header)));
  return event;
}

}  // namespace

void TraceTable::Entry::add(const v1::TraceEvent& event) {
  if (output.events_size() == kMaxEvents || output_bytes >= kMaxTraceOutputBytes)
    return output.set_dropped(output.dropped() + 1);
  output_bytes += (*output.add_events() = event).ByteSizeLong();
}

Result<v1::TraceOk> TraceTable::collect(const v1::Trace& terms, TimePoint now) {
  auto trace = std::ranges::find_if(traces_, [&](const Entry& known) {
    return known.terms.id() == terms.id() && known.terms.vhost() == terms.vhost();
  });
  if (trace == traces_.end()) {
    const auto own = std::ranges::count_if(traces_, [&](const Entry& known) {
      return known.terms.owner() == terms.owner() || known.terms.vhost() == terms.vhost();
    });
    if (traces_.size() == kMaxTraces ||
        !(terms.owner().empty() || has_tenant_share(own, traces_.size(), kMaxTraces))) {
      return Status(Code::kResourceError,
                    fmt::format("{} traces are already running, {} of them for this user or "
                                "virtual host; stop one first",
                                traces_.size(), own));
    }
    trace = traces_.insert(trace, Entry{terms});
    trace->output.set_started(true);
  }
  trace->expires = now + kLease;
  trace->output_bytes = 0;
  v1::TraceOk output = std::exchange(trace->output, {});
  if (terms.stop()) traces_.erase(trace);
  return output;
}

void TraceTable::examine(std::string_view vhost, const MessageBatch& batch, std::uint32_t begin,
                         std::uint32_t count, std::span<const std::uint32_t> positions,
                         const OnMatch& on_match) {
  for (Entry& trace : traces_) {
    if (trace.terms.vhost() != vhost) continue;
    std::uint32_t index = 0;
    for (; index < count && budget_ > 0; ++index) {
      const std::string_view header =
          batch.header(positions.empty() ? begin + index : positions[index]);
      budget_ -= 1 + static_cast<std::int64_t>(header.size() / kTracedBytesPerMessage);
      if (!is_traced(trace.terms, header)) continue;
      budget_ -= kTraceEventCost;
      v1::TraceEvent event = event_about(header);
      // A long topic is left out, because cutting it could leave invalid UTF-8.
      if (!trace.terms.topic_filter().empty() && event.routing_key().size() < kMaxTracedTextBytes)
        event.set_topic(traced_topic(header));
      on_match(trace, index, event);
    }
    trace.output.set_unexamined(trace.output.unexamined() + count - index);
  }
}

void TraceTable::on_tick(TimePoint now) {
  std::erase_if(traces_, [&](const Entry& trace) { return trace.expires <= now; });
  if (now < refill_at_) return;
  // Small portions keep a burst of messages from stalling the event loop.
  constexpr int kRefillsPerSecond = 10;
  refill_at_ = now + Duration(std::chrono::seconds(1)) / kRefillsPerSecond;
  budget_ = kMessagesPerSecond / kRefillsPerSecond;
}

}  // namespace segue
