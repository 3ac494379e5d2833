#include "common/definitions/policy_preview.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <map>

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

}  // namespace

std::string PolicyPreview::json() const {
  JsonWriter out;
  out.begin_object()
      .field("matched", matched)
      .field("changed", changed)
      .field("overridden", overridden)
      .field("complete", complete);
  out.key("queues").begin_array();
  for (const Change& change : changes)
    out.begin_object()
        .field("name", change.queue)
        .array_field("changes", change.settings)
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
  return each_queue(session, queue_definitions(), [&](const v1::QueueDescription& described) {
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
      if (!settings.empty() && preview.changed++ < kMaxPreviewedQueues)
        preview.changes.push_back({queue.name(), std::move(settings)});
    }
    spent += clock.now() - start;
    return Status();
  });
}

}  // namespace segue
