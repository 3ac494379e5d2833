#include "tests/conformance/model_queue.h"

#include <algorithm>
#include <limits>

namespace segue::conformance {
namespace {

constexpr std::int64_t kTenYears = 315'360'000'000;

struct IntegerRange {
  std::int64_t min;
  std::int64_t max;
};

const std::map<std::string, IntegerRange> kIntegerArguments = {
    {"x-expires", {1, kTenYears}},
    {"x-delivery-limit", {0, std::numeric_limits<std::int64_t>::max()}},
    {"x-message-ttl", {0, kTenYears}},
    {"x-max-length", {0, std::numeric_limits<std::int64_t>::max()}},
    {"x-max-length-bytes", {0, std::numeric_limits<std::int64_t>::max()}},
    {"x-consumer-timeout", {1, kTenYears}},
    {"x-max-priority", {1, 255}},
    {"x-deduplication-window", {1, kTenYears}},
    {"x-deduplication-max", {1, 1'000'000}},
    {"x-retry-delay", {1, kTenYears}},
    {"x-retry-delay-max", {1, kTenYears}},
    {"x-retry-factor", {1, 100}},
};

bool is_valid(const std::string& name, const Value& value) {
  const auto* text = value.as<std::string>();
  const auto* number = value.as<std::int64_t>();
  if (const auto found = kIntegerArguments.find(name); found != kIntegerArguments.end()) {
    return number != nullptr && *number >= found->second.min && *number <= found->second.max;
  }
  if (name == "x-durability") {
    return number != nullptr ? *number >= 1 && *number <= 60'000
                             : text != nullptr && *text == "sync";
  }
  if (name == "x-single-active-consumer" || name == "x-message-groups") {
    return value.as<bool>() != nullptr;
  }
  if (name == "x-overflow") {
    return text != nullptr &&
           (*text == "drop-head" || *text == "reject-publish" || *text == "reject-publish-dlx");
  }
  const bool is_name = name == "x-dead-letter-exchange" || name == "x-dead-letter-routing-key";
  return is_name && text != nullptr && text->size() <= 255;
}

std::string describe_death(const std::string& queue, const std::string& reason,
                           const std::string& exchange) {
  return queue + " " + reason + " '" + exchange + "'";
}

}  // namespace

bool valid_queue_arguments(const Table& queue_arguments) {
  for (const auto& [name, value] : queue_arguments) {
    if (!is_valid(name, value)) return false;
  }
  const auto groups = queue_arguments.find("x-message-groups");
  const bool has_groups = groups != queue_arguments.end() && groups->second == Value(true);
  const bool backs_off = queue_arguments.contains("x-retry-delay");
  if (has_groups && queue_arguments.contains("x-max-priority")) return false;
  if (!backs_off && (queue_arguments.contains("x-retry-delay-max") ||
                     queue_arguments.contains("x-retry-factor"))) {
    return false;
  }
  if (queue_arguments.contains("x-deduplication-max") &&
      !queue_arguments.contains("x-deduplication-window")) {
    return false;
  }
  return !queue_arguments.contains("x-dead-letter-routing-key") ||
         queue_arguments.contains("x-dead-letter-exchange");
}

bool can_change(const std::string& queue_argument) {
  return queue_argument != "x-durability" && queue_argument != "x-single-active-consumer" &&
         queue_argument != "x-max-priority" && queue_argument != "x-message-groups";
}

std::optional<std::int64_t> ModelQueue::number(const char* argument) const {
  const auto found = effective.find(argument);
  if (found == effective.end()) return std::nullopt;
  const auto* number = found->second.as<std::int64_t>();
  return number == nullptr ? std::nullopt : std::optional(*number);
}

std::optional<std::string> ModelQueue::text(const char* argument) const {
  const auto found = effective.find(argument);
  if (found == effective.end()) return std::nullopt;
  const auto* text = found->second.as<std::string>();
  return text == nullptr ? std::nullopt : std::optional(*text);
}

bool ModelQueue::flag(const char* argument) const {
  const auto found = effective.find(argument);
  return found != effective.end() && found->second == Value(true);
}

std::size_t ModelQueue::ready_bytes() const {
  std::size_t bytes = 0;
  for (const ModelMessage& message : ready) bytes += message.seen.body.size();
  return bytes;
}

std::size_t ModelQueue::letter_count() const {
  std::size_t count = 0;
  for (const auto& [lane, waiting] : letters) count += waiting.size();
  return count;
}

bool ModelQueue::has_room(std::size_t bytes) const {
  const auto max = number("x-max-length");
  const auto max_bytes = number("x-max-length-bytes");
  return (!max || static_cast<std::int64_t>(ready.size()) < *max) &&
         (!max_bytes || static_cast<std::int64_t>(ready_bytes() + bytes) <= *max_bytes);
}

bool ModelQueue::is_over_limit() const {
  const auto max = number("x-max-length");
  const auto max_bytes = number("x-max-length-bytes");
  return (max && static_cast<std::int64_t>(ready.size()) > *max) ||
         (max_bytes && static_cast<std::int64_t>(ready_bytes()) > *max_bytes);
}

bool ModelQueue::expires_at_once(const ModelMessage& message) {
  return message.zero_ttl || message.seen.expiration == 0;
}

// The retry backoff grows exponentially up to x-retry-delay-max (semantics rule 31).
std::int64_t ModelQueue::back_off(std::uint32_t deliveries) const {
  const std::int64_t max = number("x-retry-delay-max").value_or(kTenYears);
  std::int64_t backoff_ms = std::min(number("x-retry-delay").value_or(0), max);
  for (; deliveries > 1; --deliveries) {
    backoff_ms = std::min(backoff_ms * number("x-retry-factor").value_or(1), max);
  }
  return backoff_ms;
}

void ModelQueue::put(ModelMessage message) {
  const auto at = std::find_if(ready.begin(), ready.end(), [&](const ModelMessage& other) {
    return other.lane < message.lane ||
           (other.lane == message.lane && other.position > message.position);
  });
  ready.insert(at, std::move(message));
}

void ModelQueue::append(ObservedMessage seen) {
  append(arrived(std::move(seen)));
}

void ModelQueue::append(ModelMessage message) {
  message.position = next_position++;
  message.zero_ttl = number("x-message-ttl") == 0;
  put(std::move(message));
}

ModelMessage ModelQueue::arrived(ObservedMessage seen) const {
  ModelMessage message;
  const auto highest = number("x-max-priority");
  message.lane = highest ? std::min(seen.priority, static_cast<int>(*highest)) : 0;
  message.seen = std::move(seen);
  message.seen.redelivered = Flag::kNo;
  message.seen.delivery_count = 0;
  return message;
}

// A message is a duplicate if the queue recently saw its x-deduplication-id (semantics rule 7).
bool ModelQueue::remembers(const Table& headers) const {
  const auto dedupe_id = headers.find("x-deduplication-id");
  return dedupe_id != headers.end() &&
         std::find(window.begin(), window.end(), *dedupe_id->second.as<std::string>()) !=
             window.end();
}

void ModelQueue::remember(const Table& headers) {
  const auto dedupe_id = headers.find("x-deduplication-id");
  if (dedupe_id == headers.end() || !number("x-deduplication-window")) return;
  window.push_back(*dedupe_id->second.as<std::string>());
  trim_window();
}

void ModelQueue::trim_window() {
  if (!number("x-deduplication-window")) window.clear();
  const auto max = static_cast<std::size_t>(number("x-deduplication-max").value_or(INT64_MAX));
  while (window.size() > max) window.pop_front();
}

ObservedMessage as_dead_letter(const ModelDeadLetter& letter, const ModelQueue& source) {
  ObservedMessage seen = letter.message.seen;
  Death death{source.declared.name, letter.reason, 1, seen.exchange, seen.key, ""};
  const auto same = std::find_if(seen.deaths.begin(), seen.deaths.end(), [&](const Death& other) {
    return other.queue == death.queue && other.reason == death.reason;
  });
  if (same != seen.deaths.end()) {
    death = *same;
    ++death.count;
    seen.deaths.erase(same);
  } else if (seen.expiration) {
    death.original_expiration = std::to_string(*seen.expiration);
  }
  seen.expiration.reset();
  seen.delay = 0;
  seen.deaths.insert(seen.deaths.begin(), death);
  seen.last_death = describe_death(source.declared.name, letter.reason, seen.exchange);
  if (seen.first_death.empty()) seen.first_death = seen.last_death;
  seen.exchange = source.text("x-dead-letter-exchange").value_or("");
  seen.key = source.text("x-dead-letter-routing-key").value_or(seen.key);
  return seen;
}

}  // namespace segue::conformance
