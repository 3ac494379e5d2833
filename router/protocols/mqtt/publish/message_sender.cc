#include "router/protocols/mqtt/publish/message_sender.h"

#include "router/base/errors.h"
#include "router/catalog/connection_fences.h"

namespace segue::router::mqtt {

namespace {

// The channels only keep the outcomes of the two kinds apart.
constexpr ChannelNumber kMessages{0};
constexpr ChannelNumber kRepeats{1};

}  // namespace

std::uint64_t MessageSender::Copy::memory_bytes() const {
  constexpr std::uint64_t kContainerBytes = 128;
  return sizeof(Copy) + kContainerBytes + 2 * key.size() + header.size() + body.size();
}

MessageSender::~MessageSender() {
  for (const auto& [seq, copy] : copies_) take_if_newest(copy);
}

NumberRange MessageSender::send(const v1::MessageHeader& header, std::string_view topic,
                                BodyView body, bool needs_sync) {
  std::string& serialized = services_.serialized_header;
  (void)header.SerializeToString(&serialized);
  const std::uint64_t first = next_seq_++;
  if (!header.properties().mqtt().retain()) {
    batches_.add(kMessages, first, serialized, body, needs_sync,
                 needs_sync ? WhenStalled::kReject : WhenStalled::kHold);
    return {first, first};
  }
  const std::string copy = retained_header(header, topic, !body.empty()).SerializeAsString();
  SharedBytes kept = body.keep();
  const WhenStalled when_stalled = needs_sync ? WhenStalled::kReject : WhenStalled::kHoldRetained;
  batches_.add_retained(kMessages, first, copy, serialized, kept, needs_sync, when_stalled);
  std::string key = (client_.vhost + '\0').append(topic);
  const Copy& pending = copies_[first] = {std::move(key),
                                          serialized,
                                          std::move(kept),
                                          services_.time.now,
                                          services_.fences.clock().now(),
                                          when_stalled};
  services_.newest_copies[pending.key] = &pending;
  bytes_ += pending.memory_bytes();
  return {first, next_seq_++};
}

void MessageSender::repeat(v1::MessageHeader header, BodyView body, std::uint64_t since,
                           std::uint64_t report_as, WhenStalled when_stalled) {
  header.mutable_properties()->mutable_mqtt()->set_repeats_since(since);
  ++next_seq_;
  batches_.add(kRepeats, report_as, header.SerializeAsString(), body, /*needs_sync=*/true,
               when_stalled);
  batches_.flush();  // within one batch, a channel's numbers must be consecutive
}

void MessageSender::on_confirm(const v1::Confirm& confirm, const OnOutcome& on_outcome) {
  Copies late;
  batches_.on_confirm(confirm, [&](ChannelNumber kind, NumberRange seqs, const v1::Error* error) {
    if (kind == kRepeats) {
      // A queue that refuses the repetition has not refused the message itself.
      const bool has_failed =
          error != nullptr && router::is_temporary(code_from_number(error->code()));
      return on_outcome(seqs, has_failed ? error : nullptr);
    }
    if (error != nullptr) {
      on_outcome(seqs, error);
      end_copies(seqs, /*are_stored=*/false);
      return;
    }
    Copies repeated = end_copies(seqs, /*are_stored=*/true);
    for (const auto& [seq, copy] : repeated) {
      if (seqs.first < seq) on_outcome({seqs.first, seq - 1}, nullptr);
      seqs.first = seq + 1;
    }
    if (seqs.first <= seqs.last) on_outcome(seqs, nullptr);
    late.merge(repeated);
  });
  for (const auto& [seq, copy] : late) {
    v1::MessageHeader header;
    SEGUE_CHECK(header.ParseFromString(copy.header));
    repeat(std::move(header), copy.body, copy.cluster_time, /*report_as=*/seq, copy.when_stalled);
  }
}

MessageSender::Copies MessageSender::end_copies(NumberRange seqs, bool are_stored) {
  Copies late;
  for (auto entry = copies_.lower_bound(seqs.first);
       entry != copies_.end() && entry->first <= seqs.last;) {
    auto ended = copies_.extract(entry++);
    const Copy& copy = ended.mapped();
    bytes_ -= copy.memory_bytes();
    const bool is_late = services_.time.now >= copy.sent_at + PublishQueues::kMaxWaitForCopies;
    if (take_if_newest(copy) && are_stored && is_late && repeats_) late.insert(std::move(ended));
  }
  return late;
}

bool MessageSender::take_if_newest(const Copy& copy) {
  const auto newest = services_.newest_copies.find(copy.key);
  if (newest == services_.newest_copies.end() || newest->second != &copy) return false;
  services_.newest_copies.erase(newest);
  return true;
}

}  // namespace segue::router::mqtt
