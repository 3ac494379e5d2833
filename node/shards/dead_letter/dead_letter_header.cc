#include "node/shards/dead_letter/dead_letter_header.h"

#include <algorithm>
#include <limits>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "node/queues/messages/dead_letters.h"

namespace segue::node {

namespace {

constexpr char kDeaths[] = "x-death";
/// The maximum number of entries in the x-death header. The oldest are dropped.
constexpr std::size_t kMaxDeathEntries = 100;
/// New x-death entries omit the CC keys once the header reaches this size. Every entry repeats the
/// keys, so a long chain of queues could otherwise multiply the header's size.
constexpr std::size_t kMaxDeathBytesWithKeys = 32 << 10;
constexpr int kMaxQueuesWithoutClient = 1000;

using Fields = google::protobuf::Map<std::string, v1::FieldValue>;

/// Returns the named field, or an empty string if it is missing or not a string.
std::string_view text_in(const Fields& fields, const char* name) {
  const auto found = fields.find(name);
  if (found == fields.end()) return {};
  return found->second.kind_case() == v1::FieldValue::kStringValue
             ? std::string_view(found->second.string_value())
             : std::string_view();
}

bool is_text(const Fields& fields, const char* name) {
  const auto found = fields.find(name);
  return found != fields.end() && found->second.kind_case() == v1::FieldValue::kStringValue;
}

/// Returns true if `value` is a well-formed x-death entry.
bool is_entry(const v1::FieldValue& value) {
  return value.kind_case() == v1::FieldValue::kTableValue &&
         is_text(value.table_value().fields(), "queue") &&
         is_text(value.table_value().fields(), "reason");
}

bool entry_matches(const v1::FieldValue& entry, std::string_view queue, std::string_view reason) {
  const Fields& fields = entry.table_value().fields();
  return text_in(fields, "queue") == queue && text_in(fields, "reason") == reason;
}

std::int64_t count_of(const v1::FieldValue& entry) {
  const Fields& fields = entry.table_value().fields();
  const auto found = fields.find("count");
  if (found == fields.end() || found->second.kind_case() != v1::FieldValue::kIntValue) return 1;
  return std::max<std::int64_t>(found->second.int_value(), 1);
}

std::int64_t saturated_sum(std::int64_t one, std::int64_t other) {
  constexpr auto kMaxCount = std::numeric_limits<std::int64_t>::max();
  return one > kMaxCount - other ? kMaxCount : one + other;
}

/// Returns the entries of the x-death header `deaths` that record a different queue or reason than
/// this death. Entries with the same queue and reason are merged into the output `same`, which sums
/// their counts. Malformed entries are dropped.
std::vector<v1::FieldValue> other_entries(const Death& death, std::string_view reason,
                                          v1::FieldValue& deaths,
                                          std::optional<v1::FieldValue>& same) {
  std::vector<v1::FieldValue> others;
  if (deaths.kind_case() != v1::FieldValue::kArrayValue) return others;
  for (v1::FieldValue& entry : *deaths.mutable_array_value()->mutable_values()) {
    if (!is_entry(entry)) continue;
    if (!entry_matches(entry, death.queue, reason)) {
      if (others.size() + 1 < kMaxDeathEntries) others.push_back(std::move(entry));
    } else if (!same) {
      same = std::move(entry);
    } else {
      const std::int64_t sum = saturated_sum(count_of(*same), count_of(entry));
      (*same->mutable_table_value()->mutable_fields())["count"].set_int_value(sum);
    }
  }
  return others;
}

/// Appends the CC keys by which the message was routed, up to about `max_bytes`. They are the first
/// of its extra routing keys. The others are BCC keys, which consumers must not see.
void add_cc_keys(const v1::MessageHeader& header, std::size_t max_bytes, v1::FieldArray& keys) {
  const auto copies = header.properties().headers().find("CC");
  if (copies == header.properties().headers().end()) return;
  auto routed = header.extra_routing_keys().begin();
  std::size_t bytes = 0;
  for (const v1::FieldValue& key : copies->second.array_value().values()) {
    if (!key.has_string_value()) continue;
    bytes += key.ByteSizeLong();
    if (routed == header.extra_routing_keys().end() || *routed++ != key.string_value()) return;
    if (bytes > max_bytes) return;
    *keys.add_values() = key;
  }
}

v1::FieldValue new_entry(const Death& death, std::string_view reason,
                         const v1::MessageHeader& header, std::size_t max_key_bytes) {
  v1::FieldValue entry;
  Fields& fields = *entry.mutable_table_value()->mutable_fields();
  fields["queue"].set_string_value(std::string(death.queue));
  fields["reason"].set_string_value(std::string(reason));
  fields["count"].set_int_value(1);
  fields["time"].set_timestamp_ms(death.time_ms);
  fields["exchange"].set_string_value(header.exchange());
  v1::FieldArray& keys = *fields["routing-keys"].mutable_array_value();
  keys.add_values()->set_string_value(header.routing_key());
  add_cc_keys(header, max_key_bytes, keys);
  if (!header.properties().expiration().empty()) {
    fields["original-expiration"].set_string_value(header.properties().expiration());
  }
  return entry;
}

void set_texts(Fields& headers, const std::string& prefix, const Death& death,
               std::string_view reason, const std::string& exchange) {
  headers[prefix + "queue"].set_string_value(std::string(death.queue));
  headers[prefix + "reason"].set_string_value(std::string(reason));
  headers[prefix + "exchange"].set_string_value(exchange);
}

}  // namespace

void add_death(const Death& death, v1::MessageHeader& header) {
  const std::string_view reason = dead_reason_name(death.reason);
  Fields& headers = *header.mutable_properties()->mutable_headers();
  std::optional<v1::FieldValue> same;
  const bool first = header.republished() || !headers.contains(kDeaths);
  header.clear_republished();
  v1::FieldValue& deaths = headers[kDeaths];
  if (first) deaths.Clear();
  const std::size_t used = header.extra_routing_keys().empty() ? 0 : deaths.ByteSizeLong();
  std::vector<v1::FieldValue> others = other_entries(death, reason, deaths, same);
  if (same) {
    const std::int64_t count = saturated_sum(count_of(*same), 1);
    (*same->mutable_table_value()->mutable_fields())["count"].set_int_value(count);
  } else {
    same = new_entry(death, reason, header,
                     kMaxDeathBytesWithKeys - std::min(used, kMaxDeathBytesWithKeys));
  }
  Fields& entry_fields = *same->mutable_table_value()->mutable_fields();
  entry_fields.erase("error");
  if (!death.error.empty()) entry_fields["error"].set_string_value(std::string(death.error));
  // The TTL and delay must not apply again in the target queue.
  header.mutable_properties()->clear_expiration();
  if (header.properties().has_mqtt())
    header.mutable_properties()->mutable_mqtt()->clear_expires_ms();
  header.mutable_properties()->clear_delay_ms();
  header.mutable_properties()->clear_deliver_at_ms();
  v1::FieldArray& array = *deaths.mutable_array_value();
  array.Clear();
  *array.add_values() = *std::move(same);
  for (v1::FieldValue& entry : others) *array.add_values() = std::move(entry);
  if (first || !is_text(headers, "x-first-death-queue")) {
    set_texts(headers, "x-first-death-", death, reason, header.exchange());
  }
  set_texts(headers, "x-last-death-", death, reason, header.exchange());
  auto& queues = *header.mutable_died_in();
  if (death.reason == v1::DEAD_REASON_REJECTED) return queues.Clear();
  queues.Add(death.queue_id.value);
  std::inplace_merge(queues.begin(), queues.end() - 1, queues.end());
}

bool would_cycle(const v1::MessageHeader& header, QueueId queue) {
  return header.died_in_size() >= kMaxQueuesWithoutClient ||
         std::binary_search(header.died_in().begin(), header.died_in().end(), queue.value);
}

}  // namespace segue::node
