#include "node/cluster/history/node_history.h"

#include <fmt/format.h>

#include <memory>

namespace segue::node {

NodeHistory::NodeHistory(const std::string& node, const std::string& directory,
                         std::uint64_t queue_bytes, storage::FileSystem& files,
                         storage::DiskMaintenance& disk, const Clock& clock, Logger& log)
    : path_(directory + "/history"),
      files_(files),
      disk_(disk),
      clock_(clock),
      log_(log),
      store_(queue_bytes) {
  const auto load = [&]() -> Status {
    constexpr std::uint64_t kMaxFileBytes = 64 << 20;
    SEGUE_ASSIGN_OR_RETURN(size, storage::size_of(files_, path_));
    SEGUE_ASSIGN_OR_RETURN(file, storage::read_start(files_, path_, std::min(size, kMaxFileBytes)));
    return store_.restore(file);
  };
  if (const Status loaded = files_.exists(path_) ? load() : Status(); !loaded)
    log_.warn("history_discarded", {{"file", path_}, {"reason", loaded}});
  v1::ClusterEvent started;
  started.set_time_ms(clock_.wall_ms());
  started.set_kind(v1::ClusterEvent::KIND_START);
  started.set_text(fmt::format("node {} started", node));
  store_.add(started);
}

void NodeHistory::on_request(const v1::QueueRequest& request, v1::QueueReply& reply) {
  if (request.has_record_history()) return store_.add(request.record_history());
  *reply.mutable_history() = store_.read(request.read_history(), clock_.wall_ms());
}

void NodeHistory::on_tick() {
  if (clock_.now() >= next_save_) save();
}

void NodeHistory::save() {
  if (is_saving_) return;
  is_saving_ = true;
  const auto file = std::make_shared<std::string>(store_.serialize());
  // This keeps the writes below 1 MiB per minute.
  next_save_ = clock_.now() + std::chrono::minutes(1 + (file->size() >> 20));
  const auto result = std::make_shared<Status>();
  disk_.run_in_background(
      [this, file, result] { *result = storage::replace_file(files_, path_, *file); },
      [this, result] {
        is_saving_ = false;
        if (!*result) log_.warn("history_not_saved", {{"file", path_}, {"reason", *result}});
      });
}

}  // namespace segue::node
