#pragma once

// Requests that the client's Admin does not wrap, for tests that run a cluster.

#include <fmt/format.h>

#include <string>
#include <vector>

#include "client/operator_calls.h"
#include "client/wire/convert.h"
#include "common/crypto/password.h"
#include "tests/fakes/text_proto.h"

namespace segue::client {

/// Sends a request in protobuf's text format, such as "vhost_delete { name: 'shop' }".
inline Result<v1::Reply> call_text(Admin& admin, const std::string& text) {
  return call(admin, text_proto<v1::Request>(text));
}

/// Returns everything that the broker reports about a queue, including the operator's counters.
inline Result<v1::QueueDescription> queue_details(Admin& admin, const std::string& name) {
  v1::Request request;
  request.mutable_queue_status()->set_name(name);
  const Result<v1::Reply> reply = call(admin, request);
  if (!reply) return reply.error();
  return reply->queue_status_ok().queue();
}

/// Creates a user or changes the password. `fields` are further fields of v1::UserChange.
inline Result<v1::Reply> set_user(Admin& admin, const std::string& name,
                                  const std::string& password, const std::string& fields = "") {
  return call_text(admin, fmt::format("set_user {{ name: '{}' password_hash: '{}' {} }}", name,
                                      hash_password(password), fields));
}

/// Creates a virtual host. `limits` are further fields of v1::VhostDefinition.
inline Result<v1::Reply> declare_vhost(Admin& admin, const std::string& name,
                                       const std::string& limits = "") {
  return call_text(admin,
                   fmt::format("vhost_declare {{ vhost {{ name: '{}' {} }} }}", name, limits));
}

/// Deletes a "user", "policy" or "vhost".
inline Result<v1::Reply> delete_object(Admin& admin, const std::string& kind,
                                       const std::string& name) {
  const std::string operation = kind == "vhost" ? "vhost_delete" : "delete_" + kind;
  return call_text(admin, fmt::format("{} {{ name: '{}' }}", operation, name));
}

/// Creates or replaces an ordinary policy.
inline Result<v1::Reply> set_policy(Admin& admin, const std::string& name,
                                    const std::string& pattern, const Table& definition,
                                    int priority = 0, const std::string& apply_to = "all",
                                    bool inherit = false) {
  v1::Request request;
  v1::PolicyDefinition& policy = *request.mutable_set_policy();
  policy.set_name(name);
  policy.set_pattern(pattern);
  policy.set_apply_to(apply_to);
  policy.set_priority(priority);
  policy.set_no_inherit(!inherit);
  to_wire(definition, policy.mutable_definition());
  return call(admin, request);
}

/// Returns all ordinary policies of the connection's virtual host.
inline Result<std::vector<v1::PolicyDefinition>> all_policies(Admin& admin) {
  std::vector<v1::PolicyDefinition> policies;
  const Status listed = run_listing(admin, [&](RequestSender& sender) {
    return each_policy(sender, false, {}, [&](const v1::PolicyDefinition& policy) {
      policies.push_back(policy);
      return segue::Status();
    });
  });
  if (!listed) return listed.error();
  return policies;
}

}  // namespace segue::client
