#include "cli/messages/redrive.h"

#include <fmt/core.h>

#include "cli/terminal/table_output.h"

namespace segue::cli {

namespace {

const std::string* text_in(const client::Table& table, const std::string& name) {
  const auto found = table.find(name);
  return found == table.end() ? nullptr : found->second.as<std::string>();
}

// Returns the x-death entries, newest first, or null if there are none.
const client::Array* deaths_in(const client::Table& headers) {
  const auto found = headers.find("x-death");
  const auto* deaths = found == headers.end() ? nullptr : found->second.as<client::Array>();
  return deaths == nullptr || deaths->empty() ? nullptr : deaths;
}

// Returns the x-death entry for `queue` and `reason`, or null. A null `reason` matches any.
const client::Table* death_in(const client::Table& headers, const std::string& queue,
                              const std::string* reason) {
  const client::Array* const deaths = deaths_in(headers);
  if (deaths == nullptr) return nullptr;
  for (const client::Value& entry : *deaths) {
    const auto* death = entry.as<client::Table>();
    if (death == nullptr) continue;
    const std::string* its_queue = text_in(*death, "queue");
    const std::string* its_reason = text_in(*death, "reason");
    if (its_queue == nullptr || *its_queue != queue) continue;
    if (reason == nullptr || (its_reason != nullptr && *its_reason == *reason)) return death;
  }
  return nullptr;
}

// Returns the x-death entry of the first dead-lettering. Finds it through the x-first-death-*
// headers if possible. The array order is unreliable, because a repeated dead-lettering moves its
// entry to the front.
const client::Table* first_death(const client::Table& headers) {
  const std::string* queue = text_in(headers, "x-first-death-queue");
  const std::string* reason = text_in(headers, "x-first-death-reason");
  if (queue != nullptr && reason != nullptr) {
    if (const client::Table* death = death_in(headers, *queue, reason)) return death;
  }
  const client::Array* const deaths = deaths_in(headers);
  return deaths == nullptr ? nullptr : deaths->back().as<client::Table>();
}

const std::string* routing_key_in(const client::Table& death) {
  const auto found = death.find("routing-keys");
  const auto* keys = found == death.end() ? nullptr : found->second.as<client::Array>();
  return keys == nullptr || keys->empty() ? nullptr : keys->front().as<std::string>();
}

// Saves a dead letter's original exchange and routing key in headers. Consumers may depend on them,
// and republishing to `queue` through the default exchange overwrites both.
void keep_origin(const std::string& queue, client::Table& headers) {
  const client::Table* const death = death_in(headers, queue, nullptr);
  const std::string* exchange = death == nullptr ? nullptr : text_in(*death, "exchange");
  const std::string* key = death == nullptr ? nullptr : routing_key_in(*death);
  if (exchange == nullptr || exchange->empty() || key == nullptr) return;
  client::Table origin{{"x-original-exchange", *exchange}, {"x-original-routing-key", *key}};
  headers.merge(origin);
}

void strip_deaths(client::Table& headers) {
  std::erase_if(headers, [](const auto& header) {
    return header.first == "x-death" || header.first.starts_with("x-first-death-") ||
           header.first.starts_with("x-last-death-");
  });
}

}  // namespace

std::optional<std::string> death_queue(const client::Properties& properties, bool first) {
  const std::string* queue =
      text_in(properties.headers, first ? "x-first-death-queue" : "x-last-death-queue");
  if (queue == nullptr) {
    const client::Array* const deaths = deaths_in(properties.headers);
    if (deaths == nullptr) return std::nullopt;
    const auto* death = (first ? deaths->back() : deaths->front()).as<client::Table>();
    if (death != nullptr) queue = text_in(*death, "queue");
  }
  if (queue == nullptr || queue->empty()) return std::nullopt;
  return *queue;
}

std::optional<client::MessageHeader> redriven(const RedrivePlan& plan,
                                              const client::MessageHeader& header) {
  client::MessageHeader to = header;
  to.mandatory = true;
  to.exchange.clear();
  // The message has already waited out its delivery delay, so do not delay it again.
  to.properties.delay = {};
  to.properties.deliver_at.reset();
  if (plan.to_exchange) {
    to.exchange = *plan.to_exchange;
    const client::Table* const first = first_death(header.properties.headers);
    const std::string* key = first == nullptr ? nullptr : routing_key_in(*first);
    if (plan.routing_key) {
      to.routing_key = *plan.routing_key;
    } else if (key != nullptr) {
      to.routing_key = *key;
    }
  } else if (plan.to_queue) {
    to.routing_key = *plan.to_queue;
  } else {
    std::optional<std::string> queue = death_queue(header.properties, plan.back_to_first);
    if (!queue) return std::nullopt;
    to.routing_key = *std::move(queue);
  }
  if (!plan.keep_headers) {
    if (!plan.to_exchange && !plan.to_queue) keep_origin(to.routing_key, to.properties.headers);
    strip_deaths(to.properties.headers);
  }
  // Remove the deduplication id. A destination queue that had already seen the id would confirm the
  // message but discard it as a duplicate.
  to.properties.headers.erase("x-deduplication-id");
  return to;
}

std::string destination_name(const client::MessageHeader& header) {
  if (header.exchange.empty()) return fmt::format("queue '{}'", printable(header.routing_key));
  return fmt::format("exchange '{}'", printable(header.exchange));
}

}  // namespace segue::cli
