#pragma once

#include <string>

#include "cli/admin/cluster_definitions.h"
#include "cli/migration/broker.h"
#include "segue/v1/client.pb.h"

namespace segue::cli {

/// The Segue cluster of a migration, reached through the native protocol.
class SegueCluster final : public Broker {
 public:
  /// The references must outlive this object. With `update`, an import changes existing objects.
  SegueCluster(Console& console, VhostSessions& sessions, bool update)
      : console_(console), sessions_(sessions), update_(update) {}

  Result<BrokerView> read(const Selection& selection) override;
  Result<Imported> import(const Definitions& wanted, bool dry_run) override;
  Status unbind(const v1::BindingDefinition& binding) override;
  Status delete_queue(const Definitions::Key& queue, Deletion deletion) override;

  /// Ignores copies with another AmqpTarget::origin.
  Result<LastCopy> last_copy(const Definitions::Key& stream, const std::string& origin);

 private:
  Result<client::Connection*> session(const std::string& vhost);
  Status request(const std::string& vhost, v1::Request request);

  Console& console_;
  VhostSessions& sessions_;
  const bool update_;
};

}  // namespace segue::cli
