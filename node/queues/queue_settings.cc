#include "node/queues/queue_settings.h"

#include <algorithm>
#include <chrono>

#include "common/catalog/partitions.h"
#include "common/rules/queue_arguments.h"
#include "common/rules/queue_policies.h"

namespace segue::node {

namespace {

std::unique_ptr<const DeadLettering> dead_lettering_of(const v1::QueueDefinition& definition) {
  if (value_of(definition, kDeadLetterExchange) == nullptr) return nullptr;
  auto letters = std::make_unique<DeadLettering>();
  letters->vhost = definition.vhost();
  letters->exchange = text_of(definition, kDeadLetterExchange);
  if (value_of(definition, kDeadLetterRoutingKey) != nullptr) {
    letters->routing_key = text_of(definition, kDeadLetterRoutingKey);
  }
  // RabbitMQ honors the strategy only on a quorum queue with reject-publish.
  const bool at_least_once = text_of(definition, kDeadLetterStrategy) == kAtLeastOnce &&
                             is_quorum(definition) &&
                             text_of(definition, kOverflow) == kRejectPublish;
  letters->keeps_unroutable = at_least_once || letters->exchange == kUnknownDeadLetterExchange;
  return letters;
}

}  // namespace

std::int64_t RetryBackoff::backoff_ms(std::uint32_t earlier) const {
  std::int64_t backoff = std::min(min_ms, max_ms);
  if (linear && backoff > 0) {
    const std::int64_t count = std::int64_t{earlier} + 1;
    return count > max_ms / backoff ? max_ms : count * backoff;
  }
  if (factor == 1) return backoff;
  for (; earlier > 0 && backoff > 0 && backoff < max_ms; --earlier) {
    backoff = std::min(backoff * factor, max_ms);
  }
  return backoff;
}

QueueSettings settings_of(const v1::QueueDefinition& definition) {
  QueueSettings settings;
  settings.single_active_consumer = is_set(definition, kSingleActiveConsumer);
  settings.preempts_by_priority = is_quorum(definition);
  settings.message_groups = is_set(definition, kMessageGroups);
  settings.fair = is_set(definition, kFair) && !number_of(definition, kMaxPriority);
  settings.last_value = is_set(definition, kLastValue) && !is_stream(definition);
  settings.paused = is_set(definition, kPaused);
  settings.max_delivery_rate =
      static_cast<std::uint32_t>(number_of(definition, kMaxDeliveryRate).value_or(0));
  if (const auto source = KeySource::parse(text_of(definition, kKeySource)))
    settings.key_source.edit() = *source;
  settings.max_priority =
      static_cast<std::uint8_t>(number_of(definition, kMaxPriority).value_or(0));
  settings.dead_letters = dead_lettering_of(definition);
  if (const auto limit = delivery_limit_of(definition)) {
    settings.implicit_delivery_limit = value_of(definition, kDeliveryLimit) == nullptr;
    settings.delivery_limit =
        static_cast<std::uint32_t>(std::min<std::int64_t>(*limit, UINT32_MAX));
  }
  settings.requeues_at_back =
      is_quorum(definition) && !settings.delivery_limit && !settings.message_groups;
  settings.ttl_ms = number_of(definition, kMessageTtl);
  if (!settings.ttl_ms && text_of(definition, kDeadLetterExchange) != kUnknownDeadLetterExchange) {
    settings.ttl_ms = kNoExpiration;
  }
  if (const auto messages = number_of(definition, kMaxLength)) {
    settings.limits.messages = static_cast<std::uint64_t>(*messages);
  }
  if (const auto bytes = number_of(definition, kMaxLengthBytes)) {
    settings.limits.body_bytes = static_cast<std::uint64_t>(*bytes);
  }
  const std::string overflow = text_of(definition, kOverflow);
  settings.limits.dead_letters_rejected = overflow == kRejectPublishDlx;
  settings.limits.rejects = overflow == kRejectPublish || settings.limits.dead_letters_rejected;
  if (const auto window = number_of(definition, kDeduplicationWindow)) {
    settings.dedupe.window_ms = *window;
    settings.dedupe.max_entries = static_cast<std::uint64_t>(
        number_of(definition, kDeduplicationMax).value_or(kDefaultDeduplicationMax));
  }
  RetryBackoff retry;
  retry.min_ms = number_of(definition, kRetryDelay).value_or(0);
  retry.max_ms = number_of(definition, kRetryDelayMax).value_or(kMaxExpirationMs);
  retry.factor = number_of(definition, kRetryFactor).value_or(1);
  const std::string retry_type = text_of(definition, kDelayedRetryType);
  if (!retry.any() && !retry_type.empty() && retry_type != kRetryDisabled) {
    retry.linear = true;
    retry.min_ms = number_of(definition, kDelayedRetryMin).value_or(0);
    retry.max_ms = number_of(definition, kDelayedRetryMax).value_or(retry.min_ms);
  }
  if (retry.any()) settings.retry.edit() = retry;
  settings.expires = std::chrono::milliseconds(number_of(definition, kExpires).value_or(0));
  settings.consumer_timeout =
      std::chrono::milliseconds(number_of(definition, kConsumerTimeout).value_or(0));
  if (const auto bytes = number_of(definition, kGcMinBytes)) {
    settings.gc.edit().min_bytes = static_cast<std::uint64_t>(*bytes);
  }
  if (const auto messages = number_of(definition, kGcMinMessages)) {
    settings.gc.edit().min_messages = static_cast<std::uint32_t>(*messages);
  }
  if (const auto percent = number_of(definition, kGcValidPercent)) {
    settings.gc.edit().valid_percent = static_cast<std::uint32_t>(*percent);
  }
  if (settings.fair || settings.max_priority > 0)
    settings.gc.edit().shared_by =
        settings.fair ? kFairLanes : std::uint32_t{settings.max_priority} + 1;
  if (is_quorum(definition) && settings.max_priority == 0 && !settings.message_groups &&
      !settings.fair && !settings.last_value) {
    settings.quorum_priorities = true;
    settings.max_priority = 1;
  }
  settings.sealed = !is_open(definition, definition.id());
  settings.public_id = QueueId{public_id(definition)};
  if (const v1::Partition* partition = find_partition(definition, definition.id())) {
    // A merge to 1 may have removed the key source, and must keep the former keys in order.
    const bool must_wait = settings.key_source.allocated() || settings.message_groups ||
                           settings.fair || partition->count() == 1;
    settings.awaits_parents = partition->waits() && must_wait;
    // During a resize, the old partitions take the odd slots, and the new ones the even slots.
    const std::uint32_t sets = settings.sealed || partition->waits() ? 2 : 1;
    settings.rate_slots = static_cast<std::uint8_t>(sets * partition->count());
    settings.rate_slot =
        static_cast<std::uint8_t>(sets * partition->index() + (settings.sealed ? 1 : 0));
  }
  // Every consumer also subscribes to the queue itself, which therefore expires for all partitions.
  if (definition.partition_of() != 0) settings.expires = {};
  settings.stream = is_stream(definition);
  if (settings.stream) {
    settings.dead_letters = nullptr;
    settings.ttl_ms = std::nullopt;
    settings.max_age_ms = parse_age(text_of(definition, kMaxAge)).value_or(kNoExpiration);
    // Retention empties the oldest segment, so compacting it would be wasted work.
    settings.gc.edit().valid_percent = 1;
  }
  return settings;
}

}  // namespace segue::node
