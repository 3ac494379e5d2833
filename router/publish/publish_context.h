#pragma once

#include "common/config/config.h"
#include "common/process/logging.h"
#include "router/audit/audit_log.h"
#include "router/catalog/catalog_view.h"
#include "router/session/session_table.h"

namespace segue::router {

/// The settings and the parts of the router that the stages of PublishPath share.
struct PublishContext {
  LimitsConfig limits;
  /// Limits the memory for routing and splitting one batch.
  std::uint64_t max_fan_out_bytes;
  /// How long a publish waits for its shard or for the catalog. See WhenStalled.
  Duration timeout;
  CatalogView& catalog;
  SessionTable& sessions;
  RoutingBudget& budget;
  const LoopTime& time;
  AuditLog& audit;
  Logger& log;
};

}  // namespace segue::router
