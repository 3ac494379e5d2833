#pragma once

#include <gtest/gtest.h>

#include <chrono>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/http_client/http_client.h"
#include "tests/fakes/process.h"
#include "tests/fakes/reserved_port.h"

namespace segue::node {

/// A real etcd cluster with one member, on free loopback ports.
class EtcdServer {
 public:
  explicit EtcdServer(const std::string& scheme = "http", std::vector<std::string> arguments = {})
      : url_(scheme + "://127.0.0.1:" + std::to_string(client_port_.number())),
        arguments_(std::move(arguments)) {
    const std::string peer_url = "http://127.0.0.1:" + std::to_string(peer_port_.number());
    arguments_.insert(arguments_.end(),
                      {"--data-dir=" + directory_.path(), "--listen-client-urls=" + url_,
                       "--advertise-client-urls=" + url_, "--listen-peer-urls=" + peer_url,
                       "--heartbeat-interval=10", "--election-timeout=50", "--bcrypt-cost=4",
                       "--unsafe-no-fsync"});
    start();
  }

  /// Kills the running process, if any, and starts a new one on the same data and ports.
  void start() {
    process_.emplace("/usr/bin/etcd", arguments_);
    EXPECT_TRUE(
        process_->wait_for_stderr("ready to serve client requests", std::chrono::minutes(1)))
        << process_->stderr_text();
  }

  Process& process() { return *process_; }
  const std::string& url() const { return url_; }
  const std::string& directory() const { return directory_.path(); }

  /// Calls the gateway without TLS and returns the response.
  std::string call(const std::string& path, const std::string& json,
                   const std::string& token = "") const {
    const HttpResponse response =
        HttpClient().send(url_ + "/v3/" + path, {.timeout = std::chrono::minutes(1),
                                                 .max_bytes = 4 << 20,
                                                 .method = "POST",
                                                 .json = json,
                                                 .authorization = token});
    EXPECT_EQ(response.status, 200) << path << ": " << response.problem << response.body;
    return response.body;
  }

 private:
  TempDir directory_;
  ReservedPort client_port_;
  ReservedPort peer_port_;
  std::string url_;
  std::vector<std::string> arguments_;
  std::optional<Process> process_;
};

}  // namespace segue::node
