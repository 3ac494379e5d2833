#pragma once

#include <functional>
#include <memory>
#include <mutex>
#include <stop_token>
#include <string>
#include <vector>

#include "common/config/config.h"
#include "common/http_server/allowed_hosts.h"
#include "common/http_server/server.h"
#include "common/process/logging.h"
#include "router/api/api_session.h"
#include "router/api/own_totals.h"
#include "router/api/request_budget.h"
#include "router/api/routes.h"
#include "router/base/worker_pool.h"

namespace segue::router::api {

/// Serves the management API and the web console.
///
/// A request passes through three threads. The HTTP thread checks its origin and finds its route.
/// The router's event loop logs the user in, after which the HTTP thread receives the body. A
/// worker then runs the handler, which builds the JSON, and leaves only bounded steps to the event
/// loop.
///
/// Destroy the tcp::Server first, and close the router's sessions before that.
class ManagementServer {
 public:
  /// Returns the number of connections that each listener accepts.
  static std::size_t max_connections(const RouterConfig& self);

  /// `self` and `log` must outlive this object.
  ManagementServer(const RouterConfig& self, PostToRouter post, Logger& log);

  /// Prepares to serve requests on `server`.
  void start(const ClusterConfig& config, tcp::Server& server);
  /// Opens a listener and returns its bound address. Fails like tcp::Server::listen().
  /// Requires start(), and for TLS that the server has its certificate.
  Result<std::string> listen(const std::string& address, tcp::Transport transport);
  /// Applies the allowed hosts.
  void reload(const ClusterConfig& config);
  /// Makes the calls that scan messages answer at once, so that they do not delay a shutdown.
  void begin_drain() { shutdown_.request_stop(); }
  /// Returns true if every complete request that has logged in has sent its response.
  bool idle() const { return in_progress_.use_count() == 1; }

 private:
  struct Job;

  void handle(http::Request request, const http::Respond& respond);
  void log_in(const std::shared_ptr<Job>& job, Credentials credentials);
  void receive_body(const std::shared_ptr<Job>& job, std::shared_ptr<ApiSession> session);
  void dispatch(const std::shared_ptr<Job>& job);
  http::Response run(const Job& job);

  const RouterConfig& self_;
  const PostToRouter post_;
  Logger& log_;
  tcp::Server* server_ = nullptr;
  // start() sets these before the first request.
  std::string path_prefix_;
  std::string security_policy_;
  std::string login_settings_;  // the body of /api/auth
  const std::shared_ptr<RequestBudget> budget_;
  // Each request holds one reference from its dispatch until its response has been sent.
  const std::shared_ptr<bool> in_progress_ = std::make_shared<bool>();
  http::AllowedHosts hosts_;
  VhostTotals vhost_totals_;
  std::stop_source shutdown_;
  // Changes and messages can wait long for a node that is down, so each kind of request has its own
  // workers. Each message worker can also hold a few copies of one message outside the budget.
  WorkerPool read_workers_{8};
  WorkerPool change_workers_{8};
  WorkerPool message_workers_{3};
};

}  // namespace segue::router::api
