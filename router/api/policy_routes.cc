#include "common/definitions/definitions_members.h"
#include "router/api/listing.h"
#include "router/api/object_json.h"
#include "router/api/routes.h"
#include "router/api/scan.h"

namespace segue::router::api {

namespace {

Status add_policies(Call& call, const AddRow& add) {
  return each_policy(call.session, name_in_path(call), [&](const v1::PolicyDefinition& policy) {
    return add(policy.name(), policy_json(policy));
  });
}

Reply list_policies(Call& call) {
  return list(call, [&](const AddRow& add) {
    return in_each_vhost(call, [&] { return add_policies(call, add); });
  });
}

Reply get_policy(Call& call) {
  return single(call, not_found("policy", call["name"]),
                [&](const AddRow& add) { return add_policies(call, add); });
}

Reply put_policy(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(body, call.body());
  Members members(body, "body");
  v1::Request request;
  v1::PolicyDefinition& policy = *request.mutable_set_policy();
  policy.set_name(call["name"]);
  policy.set_pattern(members.text("pattern"));
  policy.set_apply_to(members.text("apply-to", "all"));
  policy.set_priority(members.number("priority"));
  *policy.mutable_definition() = members.fields("definition");
  SEGUE_RETURN_IF_ERROR(members.status());
  return change(call, request);
}

Reply delete_policy(Call& call) {
  SEGUE_RETURN_IF_ERROR(get_policy(call).status());
  v1::Request request;
  request.mutable_delete_policy()->set_name(call["name"]);
  return change(call, request);
}

}  // namespace

Routes policy_routes() {
  return {{"GET", "policies", list_policies},
          {"GET", "policies/{vhost}", list_policies},
          {"GET", "policies/{vhost}/{name}", get_policy},
          {"PUT", "policies/{vhost}/{name}", put_policy},
          {"DELETE", "policies/{vhost}/{name}", delete_policy}};
}

}  // namespace segue::router::api
