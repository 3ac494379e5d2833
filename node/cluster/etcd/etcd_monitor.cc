#include "node/cluster/etcd/etcd_monitor.h"

#include <map>
#include <utility>

#include "common/http_client/http_client.h"
#include "common/process/text_file.h"
#include "node/cluster/etcd/etcd_thread.h"

namespace segue::node {

namespace {

constexpr std::chrono::seconds kHealthCheckInterval{5};
// Longer than the restart of a member takes.
constexpr std::chrono::minutes kMemberGracePeriod{1};

/// Returns true if the member answers, and reaches a quorum.
bool is_healthy_member(HttpClient& http, const EtcdConfig& config, const std::string& url,
                       const std::stop_token& stop) {
  const HttpOptions options{.timeout = kHealthCheckInterval,
                            .max_bytes = 4096,
                            .ca_file = config.ca_file,
                            .certificate_file = config.certificate_file,
                            .key_file = config.key_file,
                            .stop = stop,
                            .use_proxy = false};
  return http.send(url + "/health", options).status == 200;
}

}  // namespace

EtcdMonitor::EtcdMonitor(EtcdConfig config)
    : config_(std::move(config)), thread_([this](const std::stop_token& stop) { run(stop); }) {}

StoreHealth EtcdMonitor::health() const {
  const std::lock_guard lock(mutex_);
  return health_;
}

void EtcdMonitor::run(const std::stop_token& stop) {
  prepare_etcd_thread();
  const SystemClock clock;
  HttpClient http;
  std::map<std::string, TimePoint> failing_since;  // by URL
  while (!stop.stop_requested()) {
    StoreHealth health;
    if (const auto pem = read_text_file(config_.certificate_file, kMaxConfigBytes))
      health.certificate = certificate_validity(*pem);
    for (const auto& [url, since] : failing_since) {
      if (clock.now() - since >= kMemberGracePeriod) health.unhealthy_members.push_back(url);
    }
    std::unique_lock lock(mutex_);
    health_ = std::move(health);
    sleep_.wait_for(lock, stop, kHealthCheckInterval, [] { return false; });
    lock.unlock();
    // The failure of an only endpoint shows in the node's own requests.
    if (config_.endpoints.size() == 1) continue;
    for (const std::string& url : config_.endpoints) {
      if (url.starts_with("unix://") || is_healthy_member(http, config_, url, stop)) {
        failing_since.erase(url);
      } else {
        failing_since.try_emplace(url, clock.now());
      }
    }
  }
}

}  // namespace segue::node
