#include "common/definitions/definitions_export.h"

#include <set>

#include "common/catalog/catalog_state.h"

namespace segue {

Status export_vhost(RequestSender& session, const ExportVisitor& visit) {
  SEGUE_RETURN_IF_ERROR(each_exchange(session, {}, [&](const v1::ExchangeDescription& exchange) {
    return exchange.name().starts_with(kReservedNamePrefix) ? Status() : visit.exchange(exchange);
  }));
  std::set<std::string> exported;
  const auto visit_queue = [&](const v1::QueueDescription& listed) {
    if (listed.exclusive()) return Status();
    if (listed.name().starts_with(kReservedNamePrefix)) {
      if (visit.skipped_queue) visit.skipped_queue(listed.name());
      return Status();
    }
    exported.insert(listed.name());
    v1::QueueDescription queue = listed;
    const auto& implied = listed.implied_arguments();
    queue.mutable_arguments()->insert(implied.begin(), implied.end());
    return visit.queue(queue);
  };
  SEGUE_RETURN_IF_ERROR(each_queue(session, queue_definitions(), visit_queue));
  SEGUE_RETURN_IF_ERROR(each_binding(session, {}, [&](const v1::BindingDescription& binding) {
    const bool kept = binding.queue().empty() || exported.contains(binding.queue());
    return kept ? visit.binding(binding) : Status();
  }));
  SEGUE_RETURN_IF_ERROR(each_policy(session, false, {}, visit.policy));
  return each_policy(session, true, {}, visit.policy);
}

}  // namespace segue
