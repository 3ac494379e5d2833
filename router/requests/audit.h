#pragma once

#include <memory>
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
  std::string summary;  // the text for the event log, if `is_event` is true
  bool by_administrator = false;
  std::string name;  // of the queue, exchange or other object
  About about = About::kCluster;

  static std::shared_ptr<const AuditRecord> of(const Session& session, const v1::Request& request,
                                               const CatalogState& catalog);
  /// Records the result. `session` is null if it has ended.
  void write(AuditLog& log, const Session* session, const v1::Error& error) const;
  v1::ClusterEvent event() const;
};

/// Returns true for an administrative or destructive request.
bool is_audited_change(const v1::Request& request);

/// Records a permitted request if it reads messages, password hashes or all definitions.
void audit_read(AuditLog& log, Session& session, const v1::Request& request);

}  // namespace segue::router
