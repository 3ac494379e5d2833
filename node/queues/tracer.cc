#include "node/queues/tracer.h"

#include <iterator>
#include <string>

namespace segue::node {

namespace {

constexpr std::size_t kMaxFollowedMessages = 2000;

void add_traced(TraceTable::Entry& trace, const Lane& lane, Tracer::Kind kind, std::int64_t now_ms,
                v1::TraceEvent& event) {
  event.set_time_ms(now_ms);
  event.set_kind(kind);
  event.set_queue(lane.queue_name());
  trace.add(event);
}

void follow_traced(TraceTable::Entry& trace, const Lane& lane, Sequence sequence,
                   v1::TraceEvent& event) {
  // Nothing settles the messages of a stream, and a delayed message is matched again when it is
  // due.
  if (lane.queue_settings().kind.is_stream() || lane.schedule) return;
  const std::pair key(lane.messages.id(), sequence);
  if (trace.followed.size() < kMaxFollowedMessages || trace.followed.contains(key)) {
    trace.followed[key] = std::move(event);
  } else {
    trace.output.set_dropped(trace.output.dropped() + 1);  // its last event will be missing
  }
}

std::uint32_t count_at(const MessageBatch& batch, std::span<const std::uint32_t> positions) {
  return positions.empty() ? batch.count() : static_cast<std::uint32_t>(positions.size());
}

}  // namespace

void Tracer::enqueued(const Lane& lane, Sequence first, const MessageBatch& batch,
                      std::span<const std::uint32_t> positions, std::int64_t now_ms) {
  traces_.examine(lane.messages.totals().vhost, batch, 0, count_at(batch, positions), positions,
                  [&](TraceTable::Entry& trace, std::uint32_t index, v1::TraceEvent& event) {
                    if (lane.schedule) event.set_detail("delayed");
                    add_traced(trace, lane, v1::TraceEvent::KIND_ENQUEUE, now_ms, event);
                    follow_traced(trace, lane, first.next(index), event);
                  });
}

void Tracer::refused(const Lane& lane, const MessageBatch& batch,
                     std::span<const std::uint32_t> positions, DiscardReason reason,
                     std::int64_t now_ms) {
  traces_.examine(lane.messages.totals().vhost, batch, 0, count_at(batch, positions), positions,
                  [&](TraceTable::Entry& trace, std::uint32_t /*index*/, v1::TraceEvent& event) {
                    event.set_detail(name_of(reason));
                    add_traced(trace, lane, v1::TraceEvent::KIND_DISCARD, now_ms, event);
                  });
}

void Tracer::delivered(const Lane& lane, const MessageRun& run, std::uint64_t session,
                       std::int64_t now_ms) {
  traces_.examine(lane.messages.totals().vhost, *run.batch, run.begin, run.count, {},
                  [&](TraceTable::Entry& trace, std::uint32_t index, v1::TraceEvent& event) {
                    const Sequence sequence = run.first.next(index);
                    if (lane.messages.redeliveries().redelivered(sequence))
                      event.set_detail("redelivered");
                    event.set_session(session);
                    add_traced(trace, lane, v1::TraceEvent::KIND_DELIVER, now_ms, event);
                    follow_traced(trace, lane, sequence, event);
                  });
}

void Tracer::on_lane_left(const Lane& lane) {
  for (TraceTable::Entry& trace : traces_.all()) {
    const std::size_t before = trace.followed.size();
    trace.followed.erase(trace.followed.lower_bound({lane.messages.id(), Sequence{0}}),
                         trace.followed.upper_bound({lane.messages.id(), Sequence{UINT64_MAX}}));
    trace.output.set_dropped(trace.output.dropped() + before - trace.followed.size());
  }
}

void Tracer::report(const Lane& lane, NumberRange sequences, Kind kind, std::string_view detail,
                    std::int64_t now_ms) {
  const bool stays =
      kind == v1::TraceEvent::KIND_REQUEUE || kind == v1::TraceEvent::KIND_DEAD_LETTER;
  for (TraceTable::Entry& trace : traces_.all()) {
    auto at = trace.followed.lower_bound({lane.messages.id(), Sequence{sequences.first}});
    const auto end = trace.followed.upper_bound({lane.messages.id(), Sequence{sequences.last}});
    for (; at != end; at = stays ? std::next(at) : trace.followed.erase(at)) {
      v1::TraceEvent& event = at->second;
      event.set_detail(std::string(detail));
      if (kind != v1::TraceEvent::KIND_UNSPECIFIED) add_traced(trace, lane, kind, now_ms, event);
      event.clear_session();  // the consumer no longer holds the message
    }
  }
}

}  // namespace segue::node
