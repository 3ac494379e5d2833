#pragma once

#include <string>

#include "common/base/step.h"
#include "common/metrics/report.h"
#include "common/metrics/snapshot.h"
#include "router/catalog/catalog_view.h"
#include "router/delivery/delivery_path.h"
#include "router/login/authenticator.h"
#include "router/login/token_verifier.h"
#include "router/memory/memory_governor.h"
#include "router/nodes/node_table.h"
#include "router/publish/publish_path.h"
#include "router/session/session_table.h"
#include "segue/v1/client.pb.h"

namespace segue::router {

/// The metrics of a router. They are few, so the constructor collects all of them.
class RouterSnapshot final : public metrics::Snapshot {
 public:
  RouterSnapshot(const std::string& router_id, const PublishPath& publish,
                 const DeliveryPath& delivery, const SessionTable& sessions,
                 const MemoryGovernor& memory, const CatalogView& catalog, NodeTable& nodes,
                 const Authenticator& logins, const TokenVerifier& tokens,
                 const v1::ClusterStatusOk& status, std::uint64_t stalled_consumers);

  void add(const DeliveryMemory& memory);
  void add(const UploadMemory& memory);
  void add(const google::protobuf::RepeatedPtrField<v1::MemoryHolder>& holders);
  /// Returns the metrics, to which the client protocols add their own.
  metrics::Report& report() { return report_; }
  Step collect() override { return Step::kDone; }
  void write(metrics::Report& to) const override { to.append(report_); }

 private:
  metrics::Report report_;
};

}  // namespace segue::router
