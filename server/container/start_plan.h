#pragma once

#include <string>

namespace segue::server {

/// Decides how the container starts, for deploy/standalone/start.sh, which is the only caller.
///
/// Reads cluster.yaml in `segue_directory`, RabbitMQ's files in `rabbitmq_directory`, the
/// definitions and the environment. `any_host` is the host of a listener that has only a port.
/// Changes nothing.
///
/// Prints warnings and errors to standard error, and returns the exit code. After a success,
/// standard output has entries of the form NAME=VALUE, each followed by a zero byte. A name in
/// capitals is a variable for cluster.yaml. The script describes the other names.
int print_start_plan(const std::string& segue_directory, const std::string& rabbitmq_directory,
                     const std::string& any_host);

}  // namespace segue::server
