#include "common/service/service_loop.h"

#include <systemd/sd-daemon.h>

#include <chrono>
#include <functional>
#include <utility>

#include "common/config/startup_record.h"
#include "common/process/cgroup.h"
#include "common/process/machine.h"
#include "common/service/busy_polling.h"

namespace segue {
namespace {

constexpr Duration kHousekeepingInterval = std::chrono::milliseconds(50);

}  // namespace

ServiceLoop::Process ServiceLoop::describe(ServerRole role, const std::string& id,
                                           const ClusterConfig& config) {
  if (role == ServerRole::kNode) {
    const NodeConfig& node = *config.find_node(id);
    return {{config.cluster, "node", id}, node.metrics_listen, node.memory_limit};
  }
  if (role == ServerRole::kRouter) {
    const RouterConfig& router = *config.find_router(id);
    return {{config.cluster, "router", id}, router.metrics_listen, router.memory_limit};
  }
  const RouterConfig& router = config.routers.front();
  return {{config.cluster, "server", router.id},
          router.metrics_listen,
          router.memory_limit + config.nodes.front().memory_limit};
}

ServiceLoop::ServiceLoop(ServerRole role, const ServerArguments& arguments, ClusterConfig& config)
    : process_(describe(role, arguments.id, config)),
      log_(make_server_logger(config, arguments, system_clock_)),
      reloader_(role, arguments, config, log_) {
  StartupRecord::publish(arguments, config);
  configure_allocator(process_.memory_limit);
  set_busy_polling(config.busy_polling && has_cpu_for_polling(allowed_cores(), cgroup_cpu_limit()));
  poller_.add_fd(mailbox_.fd());
  configure_exporter(config);
}

void ServiceLoop::report_started() {
  if (!std::exchange(has_reported_start_, true)) ::sd_notify(/*unset_environment=*/0, "READY=1");
}

void ServiceLoop::run(Service& service) {
  report_started();
  service_ = &service;
  poller_.add_fd(signals_.fd());
  exporter_.on_tick(service.why_not_ready());
  TimePoint next_housekeeping{};
  while (!service.is_finished()) {
    const Duration idle_time = service.idle_time();
    const bool may_sleep = idle_time > Duration::zero();
    const TimePoint wait_began = may_sleep ? clock_.now() : TimePoint();
    poller_.wait(idle_time);
    const TimePoint now = clock_.now();
    if (may_sleep) load_.add_idle(now - wait_began);
    exporter_.on_iteration(now);
    if (const auto live = gauge_.poll(now))
      service.on_memory_measured({*live, gauge_.resident_bytes()});
    if (poller_.may_be_ready(mailbox_.fd())) mailbox_.poll();
    if (const int signal = poller_.may_be_ready(signals_.fd()) ? signals_.take() : 0) {
      service.stop(signal);
      next_housekeeping = now;  // so that the readiness probe fails at once
    }
    if (now >= next_housekeeping) {
      next_housekeeping = now + kHousekeepingInterval;
      run_housekeeping(now);
    }
    service.run_iteration();
  }
  service_ = nullptr;
}

void ServiceLoop::run_housekeeping(TimePoint now) {
  trim_.on_tick(now, service_->load_bytes());
  exporter_.on_tick(service_->why_not_ready());
  reloader_.poll(std::bind_front(&ServiceLoop::reload, this));
}

void ServiceLoop::configure_exporter(const ClusterConfig& config) {
  if (process_.metrics_listen.empty()) return;
  tcp_.set_trusted_proxies(tcp::TrustedProxies(config.security.trusted_proxies));
  exporter_.set_allowed_hosts(process_.metrics_listen, config.http.allowed_hosts);
}

Status ServiceLoop::reload(const ClusterConfig& config) {
  SEGUE_RETURN_IF_ERROR(service_->reload(config));
  configure_exporter(config);
  return {};
}

}  // namespace segue
