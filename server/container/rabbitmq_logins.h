#pragma once

#include "common/config/config.h"
#include "server/container/rabbitmq_files.h"

namespace segue::server {

/// Reports an error for each way to log in, and each restriction of logins, that the files ask for
/// and that `config` does not provide.
void check_logins(RabbitmqFiles& files, const ClusterConfig& config, StartReport& report);

}  // namespace segue::server
