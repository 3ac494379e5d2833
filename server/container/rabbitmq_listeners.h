#pragma once

#include <string>
#include <vector>

#include "common/config/config.h"
#include "server/container/rabbitmq_files.h"

namespace segue::server {

/// How RabbitMQ's files want one protocol to be served.
struct WantedListener {
  std::string name;         // of the listener without TLS, in common/config/listeners.h
  std::string address{};    // of the listener without TLS, or "" if the files give none
  std::string port{};       // of that address
  std::string label{};      // names the setting or plugin that gives the address
  std::string tls_label{};  // names the setting that asks for TLS, or is empty
  std::string
      off_label{};  // names the setting that turns the listener without TLS off, or is empty
};

/// Returns an entry for each protocol that the files enable. A port without a host gets `any_host`.
std::vector<WantedListener> wanted_listeners(RabbitmqFiles& files, const std::string& any_host,
                                             StartReport& report);

/// Reports an error if `config` lacks a wanted listener with TLS, or would also serve that protocol
/// without TLS against the files' wish. Warns of any other difference.
void check_listeners(const std::vector<WantedListener>& wanted, const ClusterConfig& config,
                     StartReport& report);

}  // namespace segue::server
