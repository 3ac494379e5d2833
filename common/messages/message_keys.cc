#include "common/messages/message_keys.h"

#include <algorithm>
#include <iterator>

#include "common/messages/message_ids.h"

namespace segue {

namespace {

/// Indexing a header costs about as much as this many scans.
constexpr std::uint64_t kScansBeforeIndex = 4;

MessageKeys::Key key_with_text(std::string_view text) {
  return {text, KeySource::hash_of(text)};
}

}  // namespace

MessageKeys::Key MessageKeys::find(const KeySource& source) {
  // The routing key is found without a scan of the application headers.
  if (source.kind() == KeySource::Kind::kRoutingKey || ++lookups_ <= kScansBeforeIndex)
    return key_with_text(source.find(header_));
  if (index_.empty()) build_index();
  // If a name occurs twice, its last value counts.
  const std::uint64_t id = source.id();
  const auto after = std::ranges::upper_bound(index_, id, {}, &Entry::source);
  return after != index_.begin() && std::prev(after)->source == id ? std::prev(after)->key : Key();
}

bool MessageKeys::is_best_effort() {
  if (!is_best_effort_) is_best_effort_ = is_mqtt_qos0(header_);
  return *is_best_effort_;
}

void MessageKeys::build_index() {
  using Kind = KeySource::Kind;
  for (const Kind kind : {Kind::kGroupId, Kind::kCorrelationId, Kind::kDeduplicationId})
    index_.push_back({KeySource::id_of(kind), key_with_text(KeySource(kind).find(header_))});
  each_header(header_, [this](std::string_view name, std::string_view value) {
    if (!name.empty())
      index_.push_back({KeySource::id_of(Kind::kHeader, name), key_with_text(value)});
  });
  std::ranges::stable_sort(index_, {}, &Entry::source);
}

MessageKeys& BatchKeys::of(std::uint32_t message) {
  const std::string_view header = batch_->header(message);
  if (header.size() <= MessageBatch::kSmallHeaderBytes) return small_ = MessageKeys(header);
  return large_.try_emplace(batch_->header_number(message), header).first->second;
}

}  // namespace segue
