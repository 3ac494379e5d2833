#include "node/fence_keeper.h"

#include <algorithm>

#include "common/names/fence_key.h"
#include "node/base/status_error.h"

namespace segue::node {

bool FenceKeeper::is_outdated(std::string_view id, std::uint64_t epoch) const {
  if (!is_fenced(id)) return false;
  return std::ranges::any_of(fence_names(id), [&](std::string_view name) {
    const auto found = by_name_.find(name);
    return found != by_name_.end() && found->second->epoch > epoch;
  });
}

Status FenceKeeper::raise(const v1::Fence& fence) {
  if (!is_fenced(fence.key())) return Status(Code::kFrameError, "the key of a fence is malformed");
  if (is_outdated(fence.key(), fence.epoch())) return connection_outdated();
  cluster_clock_.observe(fence.epoch());
  const std::string_view name = raised_fence_name(fence.key());
  if (const auto found = by_name_.find(name); found != by_name_.end()) {
    Entry& entry = *found->second;
    if (entry.epoch < fence.epoch()) entries_.splice(entries_.end(), entries_, found->second);
    entry.epoch = fence.epoch();
    return {};
  }
  entries_.push_back({std::string(name), fence.epoch()});
  by_name_.emplace(entries_.back().name, std::prev(entries_.end()));
  if (entries_.size() > capacity_) {
    by_name_.erase(entries_.front().name);
    entries_.pop_front();
  }
  return {};
}

void FenceKeeper::on_report(const v1::RaiseFences& report, v1::QueueReply& reply) {
  cluster_clock_.observe(report.cluster_time());
  for (const v1::Fence& fence : report.fences()) {
    if (!raise(fence)) *reply.add_outdated_fences() = fence;
  }
}

void FenceKeeper::on_router_resumed(const std::string& router) {
  if (!first_report_) first_report_ = {clock_.now(), cluster_clock_.now()};
  if (clock_.now() < first_report_->time + kReportWait) reported_.insert(router);
}

bool FenceKeeper::awaits_reports(std::uint64_t epoch, const v1::RouterMembers& routers) const {
  if (first_report_ &&
      (epoch >= first_report_->cluster_time || clock_.now() >= first_report_->time + kReportWait)) {
    return false;
  }
  return std::ranges::any_of(routers.endpoints(), [this](const auto& router) {
    return !reported_.contains(router.first);
  });
}

}  // namespace segue::node
