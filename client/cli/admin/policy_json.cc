#include "client/cli/admin/policy_json.h"

#include "client/cli/messages/field_values.h"

namespace segue::cli {

void write_policy(JsonWriter& json, const client::PolicyDescription& policy) {
  json.begin_object().field("name", policy.name).field("pattern", policy.pattern);
  json.field("apply_to", policy.apply_to).field("priority", policy.priority);
  json.field("inherit", policy.inherit).key("definition");
  write_table(json, policy.definition);
  json.end_object();
}

}  // namespace segue::cli
