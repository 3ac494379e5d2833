#include "common/rules/quota_rules.h"

#include <fmt/core.h>

#include <algorithm>
#include <string>

#include "common/catalog/catalog_memory.h"
#include "common/rules/catalog_checks.h"
#include "common/text/number_format.h"

namespace segue {
namespace {

// A virtual host may hold this many times the catalog memory that it leaves free.
constexpr std::uint64_t kHeldPerFreeByte = 4;
// A virtual host is small if it holds less than the average divided by this number.
constexpr std::uint64_t kSmallVhostDivisor = 8;

Status check_value_count(const Arguments& arguments) {
  const std::uint64_t values = count_values(arguments);
  if (values <= kMaxArgumentValues) return {};
  return Status(Code::kPreconditionFailed,
                fmt::format("the arguments have {} values, including those in tables and arrays; "
                            "the limit is {}",
                            values, kMaxArgumentValues));
}

/// Checks the limit on the number of objects of one `kind`, such as "queue".
Status check_object_count(const std::string& vhost, const char* kind, std::size_t count,
                          bool limited, std::uint64_t limit) {
  if (!limited || count < limit) return {};
  return Status(Code::kResourceError,
                fmt::format("virtual host {} has {}, and its max_{}s is {}; delete some first, or "
                            "raise the limit",
                            quoted_name(vhost), counted(count, kind), kind, limit));
}

Status check_counts(const CatalogState& state, const std::string& name,
                    const v1::CatalogChange& change) {
  const v1::VhostDefinition& vhost = *state.find_vhost(name);
  const VhostObjects& objects = state.objects_in(name);
  if (change.has_queue_created()) {
    return check_object_count(name, "queue", objects.queues, vhost.has_max_queues(),
                              vhost.max_queues());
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

Status check_memory_share(const CatalogState& state, const v1::CatalogOperation& operation,
                          const std::string& vhost, std::uint64_t added) {
  const std::uint64_t held = state.objects_in(vhost).memory_bytes + added;
  const std::uint64_t total = state.memory_bytes() + added;
  // A small virtual host may grow even when memory is short, so that large ones cannot lock it out.
  // All small ones together hold less than 1 / kSmallVhostDivisor of the catalog.
  if (held * kSmallVhostDivisor * state.vhost_count() < total) return {};
  if (!operation.memory_shortage().empty()) {
    return Status(Code::kResourceError, operation.memory_shortage());
  }
  const std::uint64_t limit = operation.catalog_memory_limit();
  if (limit == 0 || !has_neighbors(state, vhost)) return {};
  if (held <= kHeldPerFreeByte * (limit - std::min(limit, total))) return {};
  return Status(Code::kResourceError,
                fmt::format("virtual host {} has reached its share of the catalog's memory ({} of "
                            "{}); delete queues, exchanges or bindings, or raise memory_limit",
                            quoted_name(vhost), human_bytes(held), human_bytes(limit)));
}

}  // namespace

Status check_quotas(const CatalogState& state, const v1::CatalogOperation& operation,
                    const v1::CatalogChange& change) {
  const auto check = [&](const auto& object, std::uint64_t replaced) -> Status {
    const std::uint64_t bytes = memory_of(object);
    if (bytes <= replaced) return {};
    SEGUE_RETURN_IF_ERROR(check_value_count(object.arguments()));
    SEGUE_RETURN_IF_ERROR(check_counts(state, object.vhost(), change));
    return check_memory_share(state, operation, object.vhost(), bytes - replaced);
  };
  if (change.has_queue_created()) return check(change.queue_created(), 0);
  if (change.has_exchange_created()) return check(change.exchange_created(), 0);
  if (change.has_binding_created()) return check(change.binding_created(), 0);
  if (!change.has_queue_updated()) return {};
  const v1::QueueDefinition& updated = change.queue_updated();
  return check(updated, memory_of(*state.find_queue(QueueId(updated.id()))));
}

}  // namespace segue
