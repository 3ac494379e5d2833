#pragma once

#include <string>
#include <vector>

#include "client/operator_calls.h"
#include "segue/client.h"

namespace segue::cli {

/// Returns all objects that `each`, a function of common/proto_helpers/listing.h, visits with
/// `filters`.
template <typename Object, typename Each, typename... Filters>
client::Result<std::vector<Object>> list_all(client::Connection& connection, Each each,
                                             const Filters&... filters) {
  std::vector<Object> all;
  const Visit<Object> add = [&](const Object& object) {
    all.push_back(object);
    return Status();
  };
  const client::Status listed = run_listing(
      connection.admin(), [&](RequestSender& sender) { return each(sender, filters..., add); });
  if (!listed) return listed.error();
  return all;
}

inline client::Result<std::vector<v1::UserDescription>> list_users(client::Connection& connection) {
  return list_all<v1::UserDescription>(connection, each_user, OnlyName());
}

/// Returns the settings and counters of a queue. See QueueStatus.diagnose.
inline client::Result<v1::QueueDescription> describe_queue(client::Connection& connection,
                                                           const std::string& name,
                                                           bool diagnose = false) {
  v1::Request request;
  request.mutable_queue_status()->set_name(name);
  request.mutable_queue_status()->set_diagnose(diagnose);
  const auto reply = call(connection.admin(), request);
  if (!reply) return reply.error();
  return reply->queue_status_ok().queue();
}

}  // namespace segue::cli
