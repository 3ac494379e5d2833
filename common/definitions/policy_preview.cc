#include "common/definitions/policy_preview.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cmath>
#include <map>
#include <optional>

#include "common/base/clock.h"
#include "common/json/reader/field_json.h"
#include "common/rules/queue_arguments.h"
#include "common/rules/queue_policies.h"

namespace segue {

namespace {

constexpr std::size_t kMaxPreviewedQueues = 100;
constexpr Duration kMaxPreviewTime = std::chrono::seconds(3);

v1::QueueDefinition previewed_queue(const v1::QueueDescription& described) {
  v1::QueueDefinition queue;
  queue.set_name(described.name());
  queue.set_durable(described.durable());
  queue.set_exclusive(described.exclusive());
  queue.set_auto_delete(described.auto_delete());
  queue.set_had_exclusive_consumer(described.had_exclusive_consumer());
  *queue.mutable_arguments() = described.arguments();
  for (const auto& part : described.partitions()) *queue.add_partitions() = part.partition();
  queue.set_default_delivery_limit(is_quorum(queue) && !described.implied_arguments().contains(
                                                           std::string(kDeliveryLimit.name)));
  return queue;
}

/// Describes the queue's settings that a policy change would alter. `matches[0]` has the policies
/// that match before the change, and `matches[1]` those that match after it.
std::vector<std::string> changed_settings(const v1::QueueDefinition& queue,
                                          const std::array<Policies::Matches, 3>& matches) {
  std::map<std::string, std::array<std::string, 2>> values;
  for (std::size_t i = 0; i < 2; ++i) {
    v1::QueueDescription described;
    describe_policies(queue, matches[i], described);
    for (const v1::EffectiveSetting& setting : described.effective()) {
      if (!setting.ignores_policy()) values[setting.name()][i] = json_of(setting.value());
    }
  }
  std::vector<std::string> changes;
  for (const auto& [name, value] : values) {
    if (value[0] == value[1]) continue;
    changes.push_back(fmt::format("{}: {} -> {}", name.substr(name.starts_with("x-") ? 2 : 0),
                                  value[0].empty() ? "none" : value[0],
                                  value[1].empty() ? "none" : value[1]));
  }
  return changes;
}

struct LengthLimits {
  std::optional<std::int64_t> messages, bytes;
};
using LimitsByQueue = std::map<std::string, LengthLimits>;

/// Returns the limits at which a queue with these effective settings drops its oldest messages.
LengthLimits dropping_limits(const v1::QueueDefinition& queue) {
  const std::string overflow = text_of(queue, kOverflow);
  if (overflow == kRejectPublish || overflow == kRejectPublishDlx) return {};
  return {number_of(queue, kMaxLength), number_of(queue, kMaxLengthBytes)};
}

/// Returns the number of ready messages above `limits`, assuming bodies of equal size.
std::uint64_t excess_messages(const v1::QueueDescription& queue, const LengthLimits& limits) {
  double room = limits.messages.value_or(INT64_MAX);
  if (limits.bytes && queue.ready_bytes() > 0)
    room = std::min(room, std::floor(1.0 * *limits.bytes * queue.ready() / queue.ready_bytes()));
  const auto excess = [&](std::uint64_t ready) {
    return static_cast<std::uint64_t>(std::max(0.0, ready - room));
  };
  if (queue.partitions().empty()) return excess(queue.ready());
  std::uint64_t sum = 0;  // The limits apply to each partition.
  for (const auto& partition : queue.partitions()) sum += excess(partition.ready());
  return sum;
}

Status count_dropped(RequestSender& session, const LimitsByQueue& limits, PolicyPreview& preview) {
  constexpr int kNamesPerRequest = 250;
  const auto count = [&](const v1::QueueDescription& queue) {
    if (!queue.available()) ++preview.uncounted;
    const std::uint64_t dropped = excess_messages(queue, limits.at(queue.name()));
    preview.dropped += dropped;
    const auto listed =
        std::ranges::find(preview.changes, queue.name(), &PolicyPreview::Change::queue);
    if (listed != preview.changes.end()) listed->dropped = dropped;
    return Status();
  };
  for (auto next = limits.begin(); next != limits.end();) {
    v1::ListQueues filter;
    for (; next != limits.end() && filter.names_size() < kNamesPerRequest; ++next)
      filter.add_names(next->first);
    SEGUE_RETURN_IF_ERROR(each_queue(session, std::move(filter), count));
  }
  return {};
}

}  // namespace

std::string PolicyPreview::json() const {
  JsonWriter out;
  out.begin_object()
      .field("matched", matched)
      .field("changed", changed)
      .field("overridden", overridden)
      .field("dropped", dropped)
      .field("uncounted", uncounted)
      .field("complete", complete);
  out.key("queues").begin_array();
  for (const Change& change : changes)
    out.begin_object()
        .field("name", change.queue)
        .array_field("changes", change.settings)
        .field("dropped", change.dropped)
        .end_object();
  out.end_array().key("overridden_queues").begin_array();
  for (const Override& one : overrides)
    out.begin_object().field("name", one.queue).field("policy", one.policy).end_object();
  return out.end_array().end_object().take();
}

Status preview_policy(RequestSender& session, v1::PolicyDefinition policy, PolicyPreview& preview) {
  std::array<Policies, 3> policies;  // before, after, and the policy alone
  for (const bool is_operator : {false, true}) {
    SEGUE_RETURN_IF_ERROR(each_policy(session, is_operator, {}, [&](v1::PolicyDefinition existing) {
      existing.clear_vhost();
      policies[0].set(existing);
      return Status();
    }));
  }
  policy.clear_vhost();
  policies[1] = policies[0];
  policies[1].set(policy);
  policies[2].set(policy);
  const SystemClock clock;
  Duration spent{};
  LimitsByQueue limits;
  const auto examine = [&](const v1::QueueDescription& described) {
    preview.complete = spent < kMaxPreviewTime;
    if (!preview.complete) return Status();
    const TimePoint start = clock.now();
    const v1::QueueDefinition queue = previewed_queue(described);
    std::array<Policies::Matches, 3> matches;
    for (std::size_t i = 0; i < 3; ++i)
      policies[i].match(policy_target(queue), "", queue.name(), matches[i]);
    std::vector<std::string_view> rivals;  // the queue's policies of this kind, by precedence
    for (const Policies::Shared& one : matches[1].policies) {
      if (one->is_operator() == policy.is_operator()) rivals.push_back(one->name());
    }
    if (std::ranges::count(rivals, policy.name()) > 0) {
      ++preview.matched;
    } else if (!rivals.empty() && !matches[2].policies.empty() &&
               preview.overridden++ < kMaxPreviewedQueues) {
      preview.overrides.push_back({queue.name(), std::string(rivals.front())});
    }
    if (matches[0].policies != matches[1].policies) {
      std::vector<std::string> settings = changed_settings(queue, matches);
      const LengthLimits after = dropping_limits(with_policies(queue, matches[1]));
      if (!settings.empty() && (after.messages || after.bytes)) limits[queue.name()] = after;
      if (!settings.empty() && preview.changed++ < kMaxPreviewedQueues)
        preview.changes.push_back({queue.name(), std::move(settings)});
    }
    spent += clock.now() - start;
    return Status();
  };
  SEGUE_RETURN_IF_ERROR(each_queue(session, queue_definitions(), examine));
  return count_dropped(session, limits, preview);
}

}  // namespace segue
