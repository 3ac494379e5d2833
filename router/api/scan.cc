#include "router/api/scan.h"

namespace segue::router::api {

Status in_each_vhost(Call& call, const std::function<Status()>& visit) {
  if (call.has("vhost")) return visit();
  return each_vhost(call.session, {}, [&](const v1::VhostDescription& vhost) {
    const Status entered = call.session.enter(vhost.definition().name());
    if (entered.code() == Code::kNotFound) return Status();  // it is being deleted
    SEGUE_RETURN_IF_ERROR(entered);
    SEGUE_RETURN_IF_ERROR(visit());
    return call.session.enter("");
  });
}

Status require_queue(ApiSession& session, const std::string& name) {
  Status found = not_found("queue", name);
  SEGUE_RETURN_IF_ERROR(
      each_queue(session, queue_definitions(name), [&](const auto&) { return found = {}; }));
  return found;
}

Status require_exchange(ApiSession& session, const std::string& name) {
  if (name.empty()) return {};
  Status found = not_found("exchange", name);
  SEGUE_RETURN_IF_ERROR(each_exchange(session, name, [&](const auto&) { return found = {}; }));
  return found;
}

}  // namespace segue::router::api
