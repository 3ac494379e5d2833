#pragma once

#include <memory>
#include <string>

#include "common/base/status.h"
#include "common/process/logging.h"
#include "router/session/session.h"
#include "segue/v1/client.pb.h"

namespace segue::router {

/// An administrative or destructive request, kept until its result is known. It never contains a
/// password hash.
struct AuditRecord {
  std::string user;
  std::string address;
  std::string vhost;
  std::string action;
  std::string object;

  /// Returns null if `request` is not audited.
  static std::shared_ptr<const AuditRecord> of(const Session& session, const v1::Request& request);
  void write(Logger& log, Code result) const;
};

}  // namespace segue::router
