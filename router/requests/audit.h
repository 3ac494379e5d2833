#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "common/catalog/catalog_state.h"
#include "common/proto_helpers/request_properties.h"
#include "router/audit/audit_log.h"
#include "router/session/session.h"
#include "segue/v1/client.pb.h"

namespace segue::router {

/// A request, kept until its result is known. It never contains a password hash.
struct AuditRecord {
  Principal user;
  std::string address;
  std::string vhost;
  std::string_view action;
  std::string object;
  /// True for an administrative or destructive request. Others are recorded only if refused.
  bool is_change = false;
  /// True for a change that also belongs in the cluster's event log.
  bool is_event = false;
  std::string summary;      // of a change, as the event log words it
  bool is_audited = false;  // false in a cluster without users, which has only the event log
  bool by_administrator = false;
  std::string name;  // of the queue, exchange or other object
  About about = About::kCluster;
  std::string filter;  // the fields by which a removal selects its messages
  /// True for one of the many requests of a removal. See RemovalTotals.
  bool is_step = false;
  /// For a request that sets a state: the catalog's index when it arrived. If its reply has no
  /// higher one, it has changed nothing.
  std::optional<std::uint64_t> index_before;

  static std::shared_ptr<const AuditRecord> of(const Session& session, const v1::Request& request,
                                               const CatalogState& catalog, bool is_audited);
  /// Returns the number of messages that the request has removed or retried, if it knows.
  std::optional<std::uint64_t> removed_by(const v1::Reply& reply) const;
  /// Records the result, if `is_audited` is set. `session` is null if it has ended.
  void write(AuditLog& log, const Session* session, const v1::Error& error,
             std::optional<std::uint64_t> removed) const;
  v1::ClusterEvent event(std::optional<std::uint64_t> removed) const;
};

/// Returns true for an administrative or destructive request.
bool is_audited_change(const v1::Request& request);

/// Records a permitted request if it reads messages, password hashes or all definitions.
void audit_read(AuditLog& log, Session& session, const v1::Request& request);

}  // namespace segue::router
