#include "common/messages/message_batch.h"

#include <fmt/format.h>
#include <algorithm>

#include <cstring>
#include <limits>

#include "common/base/check.h"
#include "common/messages/wire_write.h"
#include "common/text/number_format.h"
#include "segue/v1/types.pb.h"

namespace segue {

namespace {

constexpr std::uint32_t kUnknown = std::numeric_limits<std::uint32_t>::max();

Status bad(std::string text) {
  return Status(Code::kFrameError, "message batch: " + std::move(text));
}

std::string without_extra_keys(std::string_view header) {
  std::string rest;
  for_each_field(
      header,
      [&](std::uint64_t field, std::string_view bytes) {
        if (field == v1::MessageHeader::kExtraRoutingKeysFieldNumber) return;
        wire::append_bytes(rest, static_cast<int>(field), bytes);
      },
      [&](std::uint64_t field, std::uint64_t value) {
        wire::append_number(rest, static_cast<int>(field), value);
      });
  return rest;
}

}  // namespace

Result<MessageBatchPtr> MessageBatch::parse(SharedBytes batch, SharedBytes bodies) {
  if (batch.size() > std::numeric_limits<std::int32_t>::max()) return bad("larger than 2 GiB");
  auto parsed = std::make_shared<MessageBatch>(PrivateTag());
  parsed->serialized_ = std::move(batch);
  parsed->bodies_ = std::move(bodies);
  if (!parsed->read_columns()) {
    // Protobuf accepts a few encodings that no library produces. Let it normalize them.
    v1::RawMessageBatch raw;
    const SharedBytes& unusual = parsed->serialized_;
    if (!raw.ParseFromArray(unusual.data(), static_cast<int>(unusual.size())))
      return bad("not a MessageBatch");
    raw.DiscardUnknownFields();
    parsed->serialized_ = SharedBytes::from(raw.SerializeAsString());
    SEGUE_CHECK(parsed->read_columns());
  }
  const std::uint32_t count = parsed->count();
  const std::size_t header_count = parsed->headers_.size();
  const std::vector<std::uint32_t>& header_index = parsed->header_index_;
  if (count == 0) return bad("field sizes is empty: a batch has at least one message");
  if (header_count == 0) return bad("field headers is empty: there must be at least one header");
  if (parsed->offsets_.back() != parsed->bodies_.size()) {
    return bad(fmt::format("field sizes adds up to {} bytes but the bodies have {}",
                           parsed->offsets_.back(), parsed->bodies_.size()));
  }
  if (header_index.empty() && header_count != 1) {
    return bad(fmt::format(
        "field header_index is missing: it may only be left out with one header, there are {}",
        header_count));
  }
  if (!header_index.empty() && header_index.size() != count) {
    return bad(fmt::format("field header_index has {} entries for {}", header_index.size(),
                           counted(count, "message")));
  }
  std::uint64_t header_bytes = 0;
  for (const std::uint32_t index : header_index) {
    if (index >= header_count) {
      return bad(fmt::format("field header_index names header {} of {}", index, header_count));
    }
    header_bytes += parsed->headers_[index].size();
  }
  parsed->mean_header_bytes_ =
      header_index.empty() ? parsed->headers_[0].size() : header_bytes / count;
  parsed->find_message_times();
  for (std::uint32_t i = 0; parsed->bodies_.size() >= kMinSharedBytes && i < count; ++i)
    parsed->any_large_body_ |= parsed->body_size(i) >= kMinSharedBytes;
  return MessageBatchPtr(std::move(parsed));
}

bool MessageBatch::read_columns() {
  using Raw = v1::RawMessageBatch;
  headers_.clear();
  header_index_.clear();
  offsets_.reserve(2);  // enough for a lone message
  offsets_.assign(1, 0);
  bool usual = true;
  const auto read_field = [&](std::uint64_t field, std::string_view bytes) {
    if (field == Raw::kHeadersFieldNumber) return headers_.push_back(bytes);
    const bool sizes = field == Raw::kSizesFieldNumber;
    usual = usual && (sizes || field == Raw::kHeaderIndexFieldNumber);
    // The last byte of each number has no high bit.
    const auto numbers = static_cast<std::size_t>(
        std::ranges::count_if(bytes, [](char byte) { return (byte & 0x80) == 0; }));
    // A packed field that occurs twice is unusual too.
    usual = usual && (sizes ? offsets_.size() == 1 : header_index_.empty());
    if (!usual) return;
    if (sizes) {
      offsets_.reserve(numbers + 1);
    } else {
      header_index_.reserve(numbers);
    }
    for (std::uint64_t number = 0; wire::read_varint(bytes, &number);) {
      const auto value = static_cast<std::uint32_t>(number);
      if (sizes) {
        offsets_.push_back(offsets_.back() + value);
      } else {
        header_index_.push_back(value);
      }
    }
    usual = bytes.empty();
  };
  const auto unpacked = [&](std::uint64_t /*field*/, std::uint64_t /*value*/) { usual = false; };
  return for_each_field(serialized_.view(), read_field, unpacked) && usual;
}

void MessageBatch::find_message_times() {
  for (std::size_t i = 0; i < headers_.size(); ++i) {
    const MessageTimes times = find_times(headers_[i]);
    highest_priority_ = std::max(highest_priority_, times.priority);
    any_extra_keys_ = any_extra_keys_ || times.has_extra_keys;
    const bool is_delayed = times.delay_ms > 0 || times.deliver_at_ms > 0;
    any_delayed_ = any_delayed_ || is_delayed;
    if (is_delayed || headers_[i].size() > kSmallHeaderBytes) {
      times_.resize(headers_.size());
      times_[i] = times;
    }
    if (times.expiration == kNoExpiration) continue;
    if (expirations_.empty()) expirations_.assign(headers_.size(), kNoExpiration);
    expirations_[i] = times.expiration;
    if (!can_expire() || times.expiration < min_expiration_) min_expiration_ = times.expiration;
  }
}

std::int64_t MessageRun::min_own_expiration(std::uint32_t position, std::uint32_t length) const {
  if (!delayed) return batch->min_expiration();
  std::int64_t min = kNever;
  for (const std::uint32_t end = position + length; position < end; ++position) {
    min = std::min(min, own_expiration(position));
  }
  return min;
}

std::size_t MessageBatch::memory_bytes() const {
  return sizeof(*this) + serialized_.size() + (bodies_.is_charged() ? 0 : bodies_.size()) +
         headers_.capacity() * sizeof(std::string_view) +
         header_index_.size() * sizeof(header_index_[0]) + offsets_.size() * sizeof(offsets_[0]) +
         expirations_.size() * sizeof(expirations_[0]) + times_.size() * sizeof(times_[0]);
}

void MessageBatchBuilder::add(const MessageBatchPtr& batch, std::uint32_t first,
                              std::uint32_t count) {
  if (count == 0) return;
  const bool hides_keys = reader_ == Reader::kConsumer && batch->any_extra_keys();
  // A lone message must not pay for a table of all headers in its batch.
  if (count == 1 && empty() && !hides_keys)
    return add(batch->header(first), batch->body_run(first, 1));
  if (known_batch_owner_ != batch) {
    known_batch_owner_ = batch;
    known_numbers_.assign(batch->distinct_headers().size(), kUnknown);
  }
  for (std::uint32_t i = first; i < first + count; ++i) {
    std::uint32_t& number = known_numbers_[batch->header_number(i)];
    if (number == kUnknown) {
      number = hides_keys ? intern(without_extra_keys(batch->header(i))) : intern(batch->header(i));
    }
    header_index_.push_back(number);
    sizes_.push_back(batch->body_size(i));
  }
  add_body(batch->body_run(first, count));
}

void MessageBatchBuilder::add(std::string_view header, SharedBytes body) {
  add_header(header, body.size());
  add_body(std::move(body));
}

void MessageBatchBuilder::add_header(std::string_view header, std::size_t body_size) {
  header_index_.push_back(intern(header));
  sizes_.push_back(static_cast<std::uint32_t>(body_size));
}

std::uint32_t MessageBatchBuilder::intern(std::string_view header) {
  if (header_count_ == 0 || last_header_bytes_ != header.size() || !headers_.ends_with(header)) {
    constexpr std::size_t kLoneMessageBytes = 16;  // the encoding, besides the header itself
    if (header_count_ == 0) headers_.reserve(header.size() + kLoneMessageBytes);
    wire::append_bytes(headers_, v1::RawMessageBatch::kHeadersFieldNumber, header);
    last_header_bytes_ = header.size();
    ++header_count_;
  }
  return header_count_ - 1;
}

void MessageBatchBuilder::add_body(SharedBytes body) {
  body_bytes_ += body.size();
  if (body.empty()) return;
  if (!bodies_.empty()) {
    SharedBytes& last = bodies_.back();
    if (last.owner() == body.owner() && last.data() + last.size() == body.data()) {
      last = last.slice({last.data(), last.size() + body.size()});
      return;
    }
  }
  bodies_.push_back(std::move(body));
}

MessageBatchBuilder::Built MessageBatchBuilder::take() {
  using Raw = v1::RawMessageBatch;
  if (header_count_ > 1) wire::append_packed(headers_, Raw::kHeaderIndexFieldNumber, header_index_);
  if (!empty()) wire::append_packed(headers_, Raw::kSizesFieldNumber, sizes_);
  Built built;
  built.batch = std::move(headers_);
  built.bodies = std::move(bodies_);
  built.body_bytes = body_bytes_;
  built.count = count();
  headers_.clear();
  header_count_ = 0;
  header_index_.clear();
  sizes_.clear();
  bodies_.clear();
  body_bytes_ = 0;
  known_batch_owner_.reset();
  known_numbers_.clear();
  return built;
}

}  // namespace segue
