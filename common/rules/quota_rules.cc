#include "common/rules/quota_rules.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>

#include "common/catalog/catalog_memory.h"
#include "common/catalog/partitions.h"
#include "common/names/mqtt_names.h"
#include "common/rules/catalog_checks.h"
#include "common/text/number_format.h"

namespace segue {
namespace {

// A virtual host may use this many times the catalog memory that it leaves free.
constexpr std::uint64_t kChargedPerFreeByte = 4;
// A virtual host is small if it uses less than the average divided by this number.
constexpr std::uint64_t kSmallVhostDivisor = 8;
// Fits the 10,000 subscriptions that a session may have, if their filters have 150 bytes.
constexpr std::uint64_t kMaxSessionBytes = 80 << 20;
// Fits them if their filters have 30 bytes.
constexpr std::uint64_t kMinSessionBytes = 48 << 20;

/// Returns the memory of compiled policy patterns, which the length of their text does not show.
std::uint64_t pattern_memory(Policies::Size size) {
  return size.policies * 8192 + size.steps * 384;
}

/// Checks that `added` more objects of one `kind`, such as "queue", stay within their limit.
Status check_object_count(const std::string& vhost, const char* kind, std::size_t count,
                          bool limited, std::uint64_t limit, std::size_t added = 1,
                          const std::string& note = "") {
  if (!limited || count + added <= limit) return {};
  return Status(Code::kResourceError,
                fmt::format("virtual host {} has {}, and its max_{}s is {}{}; delete some first, "
                            "or raise the limit",
                            quoted_name(vhost), counted(count, kind), kind, limit, note));
}

/// Checks the limits on the number of objects. `change` takes a queue from `open_before` to
/// `open_after` partitions, where 0 means that there is no queue.
Status check_counts(const CatalogState& state, const CatalogLimits& limits, const std::string& name,
                    const v1::CatalogChange& change, std::size_t open_before,
                    std::size_t open_after) {
  if (state.find_vhost(name) == nullptr) return {};
  const v1::VhostDefinition& vhost = *state.find_vhost(name);
  const VhostObjects& objects = state.objects_in(name);
  if (open_after > open_before) {
    const std::size_t ids = (open_before == 0 ? 1 : 0) + (open_after > 1 ? open_after : 0);
    if (state.queue_count() + state.partition_count() + ids > limits.max_queues) {
      return Status(Code::kResourceError,
                    fmt::format("the cluster has {}, which is the maximum; delete some first",
                                counted(limits.max_queues, "queue")));
    }
    // MQTT sessions could not deliver their QoS 2 backlog without an internal queue.
    if (is_internal_queue(change.queue_created().name())) return {};
    const std::size_t added = open_after - open_before;
    const std::string note =
        open_after > 1 || objects.further_partitions > 0
            ? fmt::format(" (each partition counts as a queue, and this queue needs {} more)",
                          added)
            : "";
    std::size_t queues = objects.queues + objects.further_partitions;
    for (const char* internal : {kMqttRetainedQueue, kMqttRecordQueue}) {
      if (state.find_queue(name, internal) != nullptr) --queues;
    }
    return check_object_count(name, "queue", queues, vhost.has_max_queues(), vhost.max_queues(),
                              added, note);
  }
  if (change.has_exchange_created()) {
    return check_object_count(name, "exchange", objects.exchanges, vhost.has_max_exchanges(),
                              vhost.max_exchanges());
  }
  if (!change.has_binding_created()) return {};
  return check_object_count(name, "binding", objects.bindings.size(), vhost.has_max_bindings(),
                            vhost.max_bindings());
}

/// Returns true if another virtual host exists. An empty "/" does not count, because it cannot be
/// deleted.
bool has_neighbors(const CatalogState& state, const std::string& vhost) {
  const bool unused_default =
      vhost != kDefaultVhost && state.objects_in(kDefaultVhost).memory_bytes == 0;
  return state.vhost_count() > (unused_default ? 2U : 1U);
}

Status check_memory_share(const CatalogState& state, const CatalogLimits& limits,
                          const std::string& vhost, std::uint64_t added, bool adds_partitions) {
  const std::uint64_t limit = limits.memory_bytes;
  if (vhost.empty()) {
    // This share ignores what the virtual hosts use, so that none can lock an administrator out.
    if (limit == 0 || state.objects_in(vhost).memory_bytes + added <= limit / 2) return {};
    return Status(Code::kResourceError,
                  "users, permissions, virtual hosts and operator policies take half of the "
                  "catalog's memory; delete some, or raise memory_limit");
  }
  const std::uint64_t charged =
      state.objects_in(vhost).memory_bytes + pattern_memory(state.policies().size(vhost)) + added;
  const std::uint64_t total =
      state.memory_bytes() + pattern_memory(state.policies().size()) + added;
  // A small virtual host may grow even when memory is short, so that large ones cannot lock it out.
  // All small ones together use less than 1 / kSmallVhostDivisor of the catalog.
  if (charged * kSmallVhostDivisor * state.vhost_count() < total) return {};
  if (!limits.memory_shortage.empty()) return Status(Code::kResourceError, limits.memory_shortage);
  // A virtual host without neighbors may grow until memory is short. Its partitions may not, or one
  // policy could use up the memory that its consumers and further queues need.
  if (limit == 0 || (!adds_partitions && !has_neighbors(state, vhost))) return {};
  if (charged <= kChargedPerFreeByte * (limit - std::min(limit, total))) return {};
  return Status(Code::kResourceError,
                fmt::format("virtual host {} has reached its share of the catalog's memory ({} of "
                            "{}); delete queues, exchanges, bindings or policies, or raise "
                            "memory_limit",
                            quoted_name(vhost), human_bytes(charged), human_bytes(limit)));
}

/// Keeps one device from using up the catalog, which it shares with the rest of its fleet.
Status check_session_size(const CatalogState& state, const CatalogLimits& limits,
                          const ObjectCost& binding) {
  const std::uint64_t limit =
      limits.memory_bytes == 0
          ? kMaxSessionBytes
          : std::clamp(limits.memory_bytes / 2, kMinSessionBytes, kMaxSessionBytes);
  if (!is_mqtt_session_queue(binding.queue) ||
      state.memory_of_queue(binding.vhost, binding.queue) + binding.bytes <= limit)
    return {};
  return Status(Code::kResourceError,
                fmt::format("the bindings to {} have reached the {} of the catalog's memory "
                            "that one MQTT session may take; remove some subscriptions or bindings",
                            quoted_name(binding.queue), human_bytes(limit)));
}

}  // namespace

Status check_quotas(const CatalogState& state, const CatalogLimits& limits,
                    const v1::CatalogOperation& operation, const v1::CatalogChange& change) {
  const google::protobuf::Message* const stored = state.find_object(change);
  const auto* const queue = dynamic_cast<const v1::QueueDefinition*>(stored);
  const std::size_t open_before = queue == nullptr ? 0 : partition_count(*queue);
  const auto& wanted = change.has_queue_created() ? change.queue_created() : change.queue_updated();
  const std::size_t open_after = wanted.id() == 0 ? 0 : partition_count(wanted);
  const bool adds_partitions = open_after > std::max<std::size_t>(1, open_before);
  if (operation.has_swap_placement() || operation.has_change_cluster() ||
      operation.has_router_gone() || operation.declare_queue().has_paused() ||
      (operation.has_partition() && !adds_partitions))
    return {};
  const ObjectCost after = cost_of(change);
  const ObjectCost before = after.bytes == 0 ? ObjectCost() : cost_of(stored);
  if (after.values > std::max<std::uint64_t>(kMaxArgumentValues, before.values)) {
    return Status(Code::kPreconditionFailed,
                  fmt::format("the {} {} values, including those in tables and arrays; the limit "
                              "is {}",
                              change.has_policy_set() ? "definition has" : "arguments have",
                              after.values, kMaxArgumentValues));
  }
  SEGUE_RETURN_IF_ERROR(check_counts(state, limits, after.vhost, change, open_before, open_after));
  if (after.bytes <= before.bytes) return {};
  if (change.has_binding_created()) SEGUE_RETURN_IF_ERROR(check_session_size(state, limits, after));
  return check_memory_share(state, limits, after.vhost, after.bytes - before.bytes,
                            adds_partitions);
}

bool is_nearly_full(const CatalogState& state, const CatalogLimits& limits,
                    bool has_little_memory) {
  if (state.queue_count() + state.partition_count() >= limits.max_queues / 10 * 9) return true;
  const std::uint64_t total = state.memory_bytes() + pattern_memory(state.policies().size());
  // If the catalog is small, something else has taken the memory.
  if (has_little_memory && total >= limits.memory_bytes / 4) return true;
  // With neighbors, the largest virtual host reaches its share at four fifths at the earliest.
  const bool has_shares = has_neighbors(state, /*vhost=*/"");
  return has_shares && total >= limits.memory_bytes / 10 * 7;
}

}  // namespace segue
