#include "router/monitoring/diagnosis.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <string>
#include <tuple>
#include <utility>

#include "common/base/utf8.h"
#include "common/catalog/partitions.h"
#include "common/monitoring/cluster_health.h"
#include "common/names/mqtt_names.h"
#include "common/proto_helpers/listing.h"
#include "common/rules/queue_arguments.h"
#include "common/text/number_format.h"
#include "common/text/time_text.h"

namespace segue::router {

namespace {

/// The time over which nodes average their rates.
constexpr double kRateWindowSeconds = 5;
/// Messages that have waited for less than this are no backlog.
constexpr std::uint64_t kBacklogAgeMs = 1000;
/// Unacknowledged messages are a backlog if acknowledging them will take longer than this.
constexpr double kHeldBacklogSeconds = 30;
/// A younger backlog needs no attention. It may be a burst, or its consumer may be reconnecting.
constexpr std::uint64_t kAttentionAgeMs = 10'000;
/// Neither does a backlog that will be gone within this time.
constexpr double kAttentionDrainSeconds = 300;
constexpr std::size_t kMaxShownReasonBytes = 120;

v1::Diagnosis cause(v1::Diagnosis::Cause kind, std::string text) {
  v1::Diagnosis diagnosis;
  diagnosis.set_cause(kind);
  diagnosis.set_text(std::move(text));
  return diagnosis;
}

std::string time_to_drain(std::uint64_t messages, double per_second) {
  return human_duration(
      std::max<std::uint64_t>(
          1, static_cast<std::uint64_t>(static_cast<double>(messages) / per_second)) *
      1000);
}

std::int64_t rate_limit_of(const v1::QueueDescription& queue) {
  const auto found =
      std::ranges::find(queue.effective(), kMaxDeliveryRate.name, &v1::EffectiveSetting::name);
  return found == queue.effective().end() ? 0 : found->value().int_value();
}

/// Returns the unacknowledged messages of old partitions, if they alone keep new ones waiting.
std::uint64_t blocking_a_resize(const v1::QueueDescription& queue) {
  std::uint64_t unacked = 0;
  std::uint64_t waiting = 0;
  for (const v1::PartitionDescription& part : queue.partitions()) {
    if (part.partition().waits()) waiting += part.ready();
    if (part.partition().state() == v1::Partition::STATE_DRAINING) unacked += part.unacked();
  }
  return waiting == queue.ready() ? unacked : 0;
}

double departure_rate(const v1::Traffic& traffic) {
  return traffic.ack_rate() + traffic.reject_rate() + traffic.discard_rate();
}

/// Returns true for a retry or delay queue, whose messages leave only by expiring into a
/// dead-letter exchange. A work queue with the same settings differs by its acknowledgements.
bool only_delays(const v1::QueueDescription& queue) {
  const auto has = [&](const QueueArgument& setting) {
    return std::ranges::count(queue.effective(), setting.name, &v1::EffectiveSetting::name) > 0;
  };
  return has(kDeadLetterExchange) && (has(kMessageTtl) || queue.expired_total() > 0) &&
         queue.traffic().acked() == 0;
}

/// Compares the arrivals with the departures of a queue whose consumers are working.
v1::Diagnosis trend(const v1::QueueDescription& queue, std::uint64_t backlog) {
  const v1::Traffic& traffic = queue.traffic();
  const double leaving = departure_rate(traffic);
  const double growth = traffic.publish_rate() - leaving;
  const std::string rates =
      fmt::format("Messages arrive at {} and are acknowledged at {}",
                  human_rate(traffic.publish_rate()), human_rate(traffic.ack_rate()));
  if (growth < 0) {
    return cause(v1::Diagnosis::CAUSE_DRAINING,
                 fmt::format("{}, so the queue will be empty in about {}.", rates,
                             time_to_drain(backlog, -growth)));
  }
  const std::string drain = leaving > 0 ? "; without new arrivals it would drain in about " +
                                              time_to_drain(backlog, leaving)
                                        : "";
  return cause(
      v1::Diagnosis::CAUSE_GROWING,
      fmt::format("{}, so the queue {}{}.", rates,
                  growth < 0.05 ? "does not shrink" : "grows by " + human_rate(growth), drain));
}

/// Requires that the queue has ready messages, and is not paused.
v1::Diagnosis diagnose_backlog(const v1::QueueDescription& queue) {
  const v1::Traffic& traffic = queue.traffic();
  const std::string waiting = counted(queue.ready(), "waiting message");
  if (queue.consumers() == 0) {
    const std::string gets =
        traffic.ack_rate() < 1
            ? ""
            : fmt::format(", but clients get messages at {}", human_rate(traffic.ack_rate()));
    return cause(v1::Diagnosis::CAUSE_NO_CONSUMER,
                 fmt::format("The queue has {} and no consumer{}.", waiting, gets));
  }
  if (const std::uint64_t unacked = blocking_a_resize(queue); unacked > 0) {
    return cause(
        v1::Diagnosis::CAUSE_RESIZE,
        fmt::format(
            "A resize holds back {} until consumers acknowledge {} from the old partitions.",
            waiting, counted(unacked, "message")));
  }
  const auto limit = static_cast<double>(rate_limit_of(queue));
  if (limit > 0 && traffic.deliver_rate() >= 0.8 * limit) {
    return cause(
        v1::Diagnosis::CAUSE_RATE_LIMIT,
        fmt::format(
            "Deliveries have reached the queue's rate limit of {}, so {} will take at least {}.",
            human_rate(limit), waiting, time_to_drain(queue.ready(), limit)));
  }
  if (queue.head_age_ms() < kBacklogAgeMs)
    return cause(v1::Diagnosis::CAUSE_NONE, "Consumers keep up with the arrivals.");
  if (queue.groups_in_backoff() > queue.groups()) {
    return cause(v1::Diagnosis::CAUSE_BUSY_GROUPS,
                 fmt::format("A failed message is in retry backoff for {}, whose later messages "
                             "wait for it.",
                             counted(queue.groups_in_backoff(), "key")));
  }
  if (traffic.ack_rate() + traffic.reject_rate() > 0 || queue.unacked() == 0)
    return trend(queue, queue.ready());
  if (queue.groups() > 0 && queue.consumer_capacity() > 0.5) {
    return cause(v1::Diagnosis::CAUSE_BUSY_GROUPS,
                 "The next messages belong to groups whose consumers have not acknowledged the "
                 "earlier ones.");
  }
  return cause(
      v1::Diagnosis::CAUSE_PREFETCH_LIMIT,
      fmt::format("Every consumer is at its prefetch limit or has unread deliveries: they hold {}, "
                  "and have acknowledged none in the last few seconds.",
                  counted(queue.unacked(), "message")));
}

v1::Diagnosis diagnose_memory_wait(const v1::ConsumerDescription& waiter) {
  return cause(v1::Diagnosis::CAUSE_ROUTER_MEMORY,
               "The next message waits for a router's memory, which holds messages that clients "
               "have not read yet." +
                   holders_sentence(waiter.memory_holders()));
}

/// Returns a phrase such as " with the key 'a' and the id 'b'", or "" if both are empty.
std::string with_key_and_id(const std::string& key, const std::string& id) {
  std::string text = key.empty() ? "" : " with the key " + in_quotes(key);
  if (!id.empty())
    text += fmt::format(" {} the id {}", key.empty() ? "with" : "and", in_quotes(id));
  return text;
}

v1::Diagnosis diagnose_timeout_loop(const v1::QueueDescription& queue) {
  const v1::RepeatedTimeout& loop = queue.repeated_timeout();
  // A node reports a single timeout only while that run goes on.
  const std::string consequence =
      loop.count() == 1 ? "once, and its key waits until that run has ended"
                        : counted(loop.count(), "time") +
                              ", and starts again each time, even if it succeeds later";
  return cause(
      v1::Diagnosis::CAUSE_TIMEOUT_LOOP,
      fmt::format("A job{} has reached the consumer timeout ({}) {}. If it needs more time, raise "
                  "x-consumer-timeout or "
                  "call extend() while it runs.{}",
                  with_key_and_id(loop.key(), loop.message_id()), human_duration(loop.timeout_ms()),
                  consequence, queue.consumers() == 0 ? " The queue has no consumer now." : ""));
}

/// Returns sentences on the keys that wait for a retry backoff, or "" if there are none.
std::string blocked_keys_text(const v1::QueueDescription& queue) {
  std::string text;
  for (const v1::BlockedKey& blocked : queue.blocked_keys()) {
    text += fmt::format(" The key {} waits for a retry at ", in_quotes(blocked.key()));
    append_time(text, blocked.next_attempt_ms());
    if (!blocked.failure_reason().empty())
      text += ", after the error " + in_quotes(blocked.failure_reason(), kMaxShownReasonBytes);
    text += '.';
  }
  const auto named = static_cast<std::uint64_t>(queue.blocked_keys_size());
  if (named > 0 && queue.groups_in_backoff() > named)
    text += fmt::format(" In all, {} wait.", counted(queue.groups_in_backoff(), "key"));
  if (named > 0 || queue.groups_in_backoff() > 0)
    text += " Once the cause of a failure is repaired, `segue queue retry` ends its backoff.";
  return text;
}

v1::Diagnosis find_cause(const v1::QueueDescription& queue, const v1::ConsumerDescription& holder) {
  const v1::Traffic& traffic = queue.traffic();
  if (!queue.available())
    return cause(v1::Diagnosis::CAUSE_UNAVAILABLE, "A node that stores the queue does not answer.");
  if (queue.keys_full()) {
    return cause(v1::Diagnosis::CAUSE_KEYS_FULL,
                 fmt::format("The node has no memory for more {}, so new ones are refused. Remove "
                             "some, or raise the node's memory_limit.",
                             queue.name() == kMqttRetainedQueue ? "retained topics" : "keys"));
  }
  if (is_internal_queue(queue.name()))
    return cause(v1::Diagnosis::CAUSE_NONE, "The queue stores MQTT data, and needs no consumer.");
  if (queue.paused()) {
    return cause(
        v1::Diagnosis::CAUSE_PAUSED,
        fmt::format("Deliveries are paused, with {}.", counted(queue.ready(), "waiting message")));
  }
  if (queue.has_repeated_timeout()) return diagnose_timeout_loop(queue);
  // A delivery has no session while its consumer is absent.
  if (queue.has_oldest_delivery() && queue.oldest_delivery().session() == 0) {
    return cause(v1::Diagnosis::CAUSE_NO_CONSUMER,
                 "A consumer has lost its router. Its unacknowledged messages, their keys and its "
                 "role wait for its return, for at most timeouts.claim_grace.");
  }
  // After a consumer's crash, its messages are redelivered once and then acknowledged or held.
  if (queue.consumers() > 0 &&
      traffic.redeliver_rate() > 2 * (traffic.ack_rate() + traffic.reject_rate()) &&
      traffic.redeliver_rate() * kRateWindowSeconds >
          2 * static_cast<double>(queue.unacked()) + 1) {
    return cause(v1::Diagnosis::CAUSE_REDELIVERY_LOOP,
                 fmt::format("Consumers keep returning the same messages, which are redelivered at "
                             "{} and acknowledged at {}.",
                             human_rate(traffic.redeliver_rate()), human_rate(traffic.ack_rate())));
  }
  if (holder.waits_for_memory() && queue.ready() > 0) return diagnose_memory_wait(holder);
  if (holder.held_ms() >= kStalledConsumerMs) {
    const std::string name =
        holder.has_session() ? "The consumer " + client_text(holder.session()) : "A consumer";
    return cause(
        v1::Diagnosis::CAUSE_STALLED_CONSUMER,
        fmt::format("{} holds {}, and has not acknowledged the oldest for {}.{}", name,
                    counted(holder.unacked(), "message"), human_duration(holder.held_ms()),
                    queue.strict_order() && queue.ready() > 0
                        ? " With strict order, a key's next message follows only after an "
                          "acknowledgement, so the consumer must not wait for a full batch."
                        : ""));
  }
  if (const v1::OldestDelivery& oldest = queue.oldest_delivery();
      oldest.is_from_get() && oldest.age_ms() >= kStalledConsumerMs) {
    return cause(v1::Diagnosis::CAUSE_STALLED_CONSUMER,
                 "A client has not acknowledged a message that it has fetched with a get.");
  }
  if (queue.has_stream()) {
    const std::uint64_t lag = queue.stream().max_lag();
    return cause(
        v1::Diagnosis::CAUSE_NONE,
        fmt::format(
            "A stream keeps its messages until they reach its limit on age or size{}.",
            lag == 0 ? "" : "; its slowest consumer is " + counted(lag, "message") + " behind"));
  }
  if (queue.ready() > 0) return diagnose_backlog(queue);
  // Without a prefetch limit, the backlog is in the consumers.
  if (traffic.ack_rate() > 0 &&
      static_cast<double>(queue.unacked()) > kHeldBacklogSeconds * traffic.ack_rate())
    return trend(queue, queue.unacked());
  if (queue.in_backoff() > 0) {
    return cause(v1::Diagnosis::CAUSE_NONE,
                 fmt::format("No messages are ready, and the queue has {} in retry backoff.",
                             counted(queue.in_backoff(), "message")));
  }
  return cause(v1::Diagnosis::CAUSE_NONE, "No messages are waiting.");
}

/// Names a consumer, or the session of a get. Requires that `consumer` has a session.
std::string holder_text(const v1::ConsumerDescription& consumer) {
  return fmt::format(
      "{}{} on connection {}",
      consumer.tag().empty() ? "" : fmt::format("the consumer '{}' of ", printable(consumer.tag())),
      client_text(consumer.session()),
      short_connection_id(consumer.session().router(), consumer.session().id()));
}

}  // namespace

void add_holder(const v1::ConsumerDescription& consumer, v1::ConsumerDescription& holder) {
  const auto rank = [](const v1::ConsumerDescription& one) {
    return std::tuple(one.waits_for_memory(), one.memory_holders_size(), one.held_ms());
  };
  if (rank(consumer) > rank(holder)) holder = consumer;
}

v1::Diagnosis diagnose(const v1::QueueDescription& queue, const v1::ConsumerDescription& holder) {
  v1::Diagnosis diagnosis = find_cause(queue, holder);
  if (!queue.stopped_on().empty() && queue.available()) {
    diagnosis = cause(v1::Diagnosis::CAUSE_STOPPED,
                      fmt::format("Publishes to the queue are stopped, because its backlog has "
                                  "nearly filled the disk of node {}. {}",
                                  queue.stopped_on(), diagnosis.text()));
  }
  // In a timeout loop, a worker postpones the redelivery while its earlier run goes on.
  if (!queue.has_repeated_timeout() || queue.groups_in_backoff() > 1)
    diagnosis.mutable_text()->append(blocked_keys_text(queue));
  if (!queue.has_crowded_key()) return diagnosis;
  const v1::CrowdedKey& crowded = queue.crowded_key();
  diagnosis.mutable_text()->append(
      " So many messages wait for their keys that the queue looks no further, and other keys wait "
      "too.");
  if (crowded.messages() > 0) {
    const std::string key =
        crowded.key().empty() ? "One key" : fmt::format("The key '{}'", printable(crowded.key()));
    diagnosis.mutable_text()->append(
        fmt::format(" {} has {}.", key, counted(crowded.messages(), "waiting message")));
  }
  if (crowded.is_vhost_at_share()) {
    diagnosis.mutable_text()->append(fmt::format(
        " The virtual host '{}' has used its share of the node's memory for such messages.",
        printable(queue.vhost())));
  }
  return diagnosis;
}

std::optional<int> attention_rank(const v1::QueueDescription& queue, v1::Diagnosis::Cause cause) {
  const v1::Traffic& traffic = queue.traffic();
  const auto backlog = static_cast<double>(queue.ready() > 0 ? queue.ready() : queue.unacked());
  const bool drains_soon =
      backlog < kAttentionDrainSeconds * (departure_rate(traffic) - traffic.publish_rate());
  const bool is_brief = queue.ready() > 0 && queue.head_age_ms() < kAttentionAgeMs;
  const auto rank_if = [](bool needed, int rank) {
    return needed ? std::optional(rank) : std::nullopt;
  };
  switch (cause) {
    case v1::Diagnosis::CAUSE_STOPPED:
    case v1::Diagnosis::CAUSE_KEYS_FULL:
    case v1::Diagnosis::CAUSE_REDELIVERY_LOOP:
    case v1::Diagnosis::CAUSE_TIMEOUT_LOOP:
      return 0;
    case v1::Diagnosis::CAUSE_STALLED_CONSUMER:
      return 1;
    case v1::Diagnosis::CAUSE_NO_CONSUMER: {
      // Old dead letters are worth a look, but not before a queue that has lost its consumer.
      const bool is_parked = traffic.acked() == 0 && traffic.publish_rate() == 0;
      const bool is_polled = queue.recent_gets() && drains_soon;
      const bool is_intended = only_delays(queue) || is_mqtt_session_queue(queue.name());
      return rank_if(!is_brief && !is_polled && !is_intended, is_parked ? 5 : 2);
    }
    case v1::Diagnosis::CAUSE_ROUTER_MEMORY:
      return rank_if(!is_brief, 0);  // the holders of that memory often count as stalled
    case v1::Diagnosis::CAUSE_PREFETCH_LIMIT:
    case v1::Diagnosis::CAUSE_BUSY_GROUPS:
    case v1::Diagnosis::CAUSE_GROWING:
      return rank_if(!is_brief, 3);
    case v1::Diagnosis::CAUSE_DRAINING:
      return rank_if(!is_brief && !drains_soon, 4);
    case v1::Diagnosis::CAUSE_PAUSED:
      return rank_if(!is_brief && queue.ready() > 0, 6);
    case v1::Diagnosis::CAUSE_UNAVAILABLE:
      return 7;
    default:  // a rate limit is intended, and a blocked resize has its own alarm
      return std::nullopt;
  }
}

std::optional<v1::ResizeBlocker> take_resize_blocker(v1::QueueDescription& queue) {
  const auto blockers = std::exchange(*queue.mutable_resize_blockers(), {});
  if (blockers.empty()) return std::nullopt;
  return *std::ranges::max_element(blockers, {}, [](const v1::ResizeBlocker& one) {
    return std::pair(one.session() != 0, !one.key().empty());
  });
}

bool delays_all_keys(const CatalogState& catalog, const v1::QueueDescription& queue) {
  const v1::QueueDefinition* const definition = catalog.find_queue(QueueId(queue.id()));
  return definition != nullptr &&
         std::ranges::any_of(queue.partitions(), [&](const v1::PartitionDescription& part) {
           return part.partition().state() == v1::Partition::STATE_DRAINING &&
                  part.ready() + part.unacked() > kMaxRemainingKeys &&
                  find_remaining_keys(*definition, part.partition().id()) == nullptr;
         });
}

void explain_resize(const v1::ResizeBlocker& blocker, const v1::ConsumerDescription& consumer,
                    bool all_keys, v1::Diagnosis& diagnosis) {
  std::string subject = blocker.has_key() ? "a message without a key" : "an old message";
  if (!blocker.key().empty()) subject = fmt::format("the key '{}'", printable(blocker.key()));
  std::string holder = blocker.session() == 0 ? "no consumer" : "a consumer";
  if (consumer.has_session()) holder = holder_text(consumer);
  if (diagnosis.cause() == v1::Diagnosis::CAUSE_NONE)
    diagnosis = cause(v1::Diagnosis::CAUSE_RESIZE, "An old partition is still draining.");
  *diagnosis.mutable_text() +=
      fmt::format(" The resize waits for {}, held by {}.", subject, holder);
  if (!all_keys) return;
  *diagnosis.mutable_text() +=
      fmt::format(" Other keys wait too, until the old partitions have at most {} keys each.",
                  kMaxRemainingKeys);
}

void explain_oldest_delivery(const v1::ConsumerDescription& holder, v1::QueueDescription& queue) {
  const v1::OldestDelivery& oldest = queue.oldest_delivery();
  // Ages are whole seconds of the node's clock, so a delivery that has just been made can have 1.
  if (oldest.age_ms() <= kBacklogAgeMs) return;
  std::string& text = *queue.mutable_diagnosis()->mutable_text();
  text += " The oldest unsettled delivery";
  if (const std::string name = with_key_and_id(oldest.key(), oldest.message_id()); !name.empty())
    text += fmt::format(",{},", name);
  text += fmt::format(" {} {} {} ago.", oldest.is_from_get() ? "was fetched by" : "went to",
                      holder.has_session() ? holder_text(holder) : "a client",
                      human_duration(oldest.age_ms()));
}

void explain_oversized_header(const v1::OversizedHeader& header, v1::QueueDescription& queue) {
  const bool is_held = queue.unacked() > 0 && header.age_ms() < kAttentionAgeMs;
  if (!is_held && (queue.ready() == 0 || queue.head_age_ms() < header.age_ms())) return;
  *queue.mutable_diagnosis()->mutable_text() += fmt::format(
      " The message with the routing key '{}'{} needs a frame_max of {} for its headers, but its "
      "client had {}. A strict client disconnects for that, so raise its frame_max or remove the "
      "message.",
      printable(header.routing_key()),
      header.message_id().empty() ? ""
                                  : fmt::format(" and the id '{}'", printable(header.message_id())),
      header.needed_frame_bytes(), header.frame_bytes());
}

void explain_deduplication(v1::QueueDescription& queue) {
  if (queue.dedupe_shortfall_ms() == 0) return;
  *queue.mutable_diagnosis()->mutable_text() += fmt::format(
      " A lack of memory has shortened the deduplication window by {}, so older "
      "duplicates are accepted. The virtual host '{}' has used its share of the node's memory for "
      "ids. Shorten its windows, or raise the node's memory_limit.",
      human_duration(queue.dedupe_shortfall_ms()), printable(queue.vhost()));
}

void rank_keys(v1::QueueDescription& queue) {
  constexpr int kListedKeys = 5;
  double total = 0;
  std::map<std::string, double> messages;  // a resize can leave a key in two partitions
  for (const v1::KeyShare& share : queue.busiest_keys()) {
    total += share.total();
    if (!share.key().empty()) messages[share.key()] += share.messages();
  }
  auto& keys = *queue.mutable_busiest_keys();
  keys.Clear();
  while (keys.size() < kListedKeys && !messages.empty()) {
    const auto busiest = messages.extract(
        std::ranges::max_element(messages, {}, [](const auto& entry) { return entry.second; }));
    v1::KeyShare& share = *keys.Add();
    share.set_key(busiest.key());
    share.set_messages(busiest.mapped());
    share.set_total(total);
  }
}

}  // namespace segue::router
