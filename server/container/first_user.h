#pragma once

#include <string>
#include <vector>

#include "common/config/config.h"
#include "server/container/rabbitmq_files.h"

namespace segue::server {

/// A value from an environment variable or from rabbitmq.conf.
struct ChosenValue {
  std::string value;  // empty if neither has one
  std::string label;  // names the variable or the setting
};

/// The user and the virtual host that RabbitMQ would create at its first start.
struct RabbitmqDefaults {
  ChosenValue user;
  ChosenValue password;
  ChosenValue vhost;
};

/// The login of the container's `segue` command.
struct FirstUser {
  std::string name;
  std::string password;  // if this is empty for a new user, the start script generates one
  bool is_new = true;    // false if the definitions already provide the administrator
};

/// Reads RabbitMQ's defaults. An environment variable overrides the files.
RabbitmqDefaults read_rabbitmq_defaults(RabbitmqFiles& files, const EnvironmentLookup& environment,
                                        StartReport& report);

/// Returns true if `guest` was chosen as the first user, or if the files let it log in remotely.
bool wants_remote_guest(RabbitmqFiles& files, const RabbitmqDefaults& defaults,
                        const EnvironmentLookup& environment);

/// Chooses the administrator for a broker without users, after reading the definitions `paths`.
FirstUser choose_first_user(RabbitmqFiles& files, const RabbitmqDefaults& defaults,
                            const std::vector<std::string>& paths, const SecurityConfig& security,
                            const EnvironmentLookup& environment, StartReport& report);

}  // namespace segue::server
