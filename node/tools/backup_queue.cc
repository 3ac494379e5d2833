#include "node/tools/backup_queue.h"

#include <fmt/format.h>
#include <google/protobuf/util/delimited_message_util.h>
#include <google/protobuf/wrappers.pb.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <map>
#include <memory>
#include <optional>
#include <thread>

#include "common/catalog/catalog_state.h"
#include "common/catalog/partitions.h"
#include "common/catalog/replica_sets.h"
#include "common/rules/catalog_checks.h"
#include "common/rules/queue_arguments.h"
#include "common/rules/queue_policies.h"
#include "node/shards/host/memory_data_center.h"
#include "node/shards/host/replica_host.h"
#include "node/shards/host/shard_host.h"
#include "node/shards/replica_log.h"
#include "node/tools/cluster_backup.h"

namespace segue::node {

namespace {

using google::protobuf::util::SerializeDelimitedToOstream;

constexpr std::chrono::microseconds kDiskPollInterval{200};
constexpr std::chrono::minutes kMaxPageTime{10};

/// Recovers a restored data directory as a node would, and browses its queues. Its time stands
/// still at that of the backup, and none of its changes commit.
class RestoredNode final : private PeerOutput {
 public:
  explicit RestoredNode(const storage::BackupManifest& manifest) : manifest_(manifest) {}
  ~RestoredNode() override {
    if (opened_.disk != nullptr) opened_.disk->stop();
  }

  /// Keeps the catalog entries after `saved` for complete_catalog().
  Status open(storage::FileSystem& files, const std::string& directory, CatalogIndex saved) {
    storage::DiskOptions options;
    options.directory = directory;
    options.cluster = manifest_.identity.cluster;
    options.node_id = manifest_.identity.node_id;
    options.shard_count = manifest_.identity.shard_count;
    options.reserves_on_demand = true;
    options.gc.reset();
    options.scrub.bytes_per_second = 0;
    options.wakeup = [] {};
    options.saved_catalog_index = [saved] { return LogIndex(saved.value); };
    options.log_verified = [this](const storage::VerifiedLog& log) {
      for (const storage::ReplayedRecord& record : log.catalog_records)
        catalog_entries_.emplace_back(record.command.view());
      return Status();
    };
    storage::DiskDataCenter* disk = nullptr;
    const auto restore = [&](storage::DiskDataCenter& recovering, auto shards) {
      disk = &recovering;
      return memory_.restore(recovering, std::move(shards));
    };
    const auto replay = [&](const storage::ReplayedRecord& record) {
      SEGUE_RETURN_IF_ERROR(memory_.replay(record));
      memory_.replicas().log(record.shard)->release_catalog(saved);
      for (; memory_.spill_replayed() == Step::kRetryLater; disk->poll())
        std::this_thread::sleep_for(kDiskPollInterval);
      return Status();
    };
    SEGUE_ASSIGN_OR_RETURN(
        opened, storage::open_disk_data_center(files, std::move(options), restore, replay));
    opened_ = std::move(opened);
    memory_.start(opened_.log_ends, started_, manifest_.taken_ms);
    return {};
  }

  /// Applies the changes that are only in this node's WAL, because catalog.db is saved later.
  void complete_catalog(CatalogState& catalog) {
    if (ReplicaLog* const log = memory_.replicas().log(kCatalogShard); log && log->is_active()) {
      log->commit(log->last().index);
      for (const CatalogCommand& command : log->state().catalog)
        catalog_entries_.push_back(command.entry);
    }
    for (const std::string& bytes : std::exchange(catalog_entries_, {})) {
      v1::CatalogEntry entry;
      if (entry.ParseFromString(bytes) && entry.index() == catalog.index().value + 1)
        (void)catalog.apply(entry);
    }
  }

  /// Writes the messages of a queue or partition to `out`, the delayed ones last.
  Status write_messages(const v1::QueueDefinition& queue, std::ostream& out) {
    const ShardId shard(static_cast<std::uint16_t>(queue.shard()));
    const std::optional<ShardStatus> status = memory_.shards().status(shard);
    if (!status) return {};  // the shard has never stored anything
    if (!status->serving) SEGUE_RETURN_IF_ERROR(serve(shard, status->epoch));
    memory_.add_queue(queue);
    for (const bool delayed : {false, true}) {
      v1::QueueRequest request;
      request.set_queue_id(queue.id());
      request.mutable_browse()->set_delayed(delayed);
      for (bool more = true; more && out;) {
        SEGUE_RETURN_IF_ERROR(read_page(request, is_set(queue, kLastValue)));
        v1::BrowseOk& page = *reply_->mutable_browse();
        SEGUE_CHECK(page.mutable_batch()->ParseFromString(reply_->delivery().batch()));
        SerializeDelimitedToOstream(page, &out);
        SerializeDelimitedToOstream(bodies_, &out);
        request.mutable_browse()->set_after(page.through());
        more = page.more();
      }
    }
    return {};
  }

 private:
  Status serve(ShardId shard, std::uint64_t epoch) {
    ReplicaLog& log = *memory_.replicas().log(shard);
    if (!log.is_active()) return memory_.shards().lead(shard, epoch, nullptr);
    if (!log.damage().empty()) return {Code::kCorruption, log.damage()};
    // The log ends with confirmed messages that are not marked as committed yet.
    log.commit(log.last().index);
    log.lead(log.last().epoch + 1, /*has_data=*/false, [] { return CatalogIndex(); });
    memory_.replicas().resume(shard, nullptr);
    return {};
  }

  Status read_page(const v1::QueueRequest& request, bool needs_index) {
    reply_.reset();
    memory_.on_queue_request(PeerId(1), request);
    for (const TimePoint deadline = clock_.now() + kMaxPageTime; !reply_;) {
      if (clock_.now() >= deadline) return {Code::kTimeout, "reading the queue takes too long"};
      if (needs_index) memory_.end_iteration(started_, manifest_.taken_ms);
      if (!needs_index || !memory_.has_pending_work())
        std::this_thread::sleep_for(kDiskPollInterval);
      opened_.disk->poll();
    }
    if (!reply_->has_error()) return {};
    return {code_from_number(reply_->error().code()), reply_->error().text()};
  }

  void queue_reply(PeerId, v1::QueueReply reply, std::vector<SharedBytes> bodies) override {
    reply_ = std::move(reply);
    bodies_.clear_value();
    for (const SharedBytes& body : bodies) bodies_.mutable_value()->append(body.view());
  }
  void confirm(PeerId, v1::ShardConfirm) override {}
  void deliver(PeerId, v1::NodeDelivery, std::vector<SharedBytes>) override {}
  void consumer_event(PeerId, v1::ConsumerEvent) override {}
  void catalog_reply(PeerId, v1::CatalogReply) override {}
  void catalog_feed(PeerId, v1::CatalogFeed) override {}

  const storage::BackupManifest& manifest_;
  const SystemClock clock_{};
  const TimePoint started_ = clock_.now();
  Logger log_{null_log_sink(), clock_, {}};
  MemoryDataCenter memory_{{}, *this, log_, [](QueueId) {}};
  storage::OpenedDisk opened_;
  std::vector<std::string> catalog_entries_;  // serialized
  std::optional<v1::QueueReply> reply_;
  google::protobuf::BytesValue bodies_;  // of `reply_`
};

/// Restores and opens the backups of the nodes that are asked for.
class RestoredNodes {
 public:
  RestoredNodes(storage::FileSystem& files, std::string scratch, CatalogIndex saved,
                const storage::BackupProgress& progress)
      : files_(files), scratch_(std::move(scratch)), saved_(saved), progress_(progress) {}

  /// `backup` must outlive this object.
  Result<RestoredNode*> open(const CopiedNode& backup) {
    std::unique_ptr<RestoredNode>& node = nodes_[&backup];
    if (node != nullptr) return node.get();
    const std::string copy = directory_of(backup);
    SEGUE_RETURN_IF_ERROR(storage::restore(files_, backup.directory, copy, progress_).status());
    node = std::make_unique<RestoredNode>(backup.manifest);
    SEGUE_RETURN_IF_ERROR(node->open(files_, copy, saved_));
    return node.get();
  }

  /// Frees the disk space of an open node.
  Status discard(const CopiedNode& backup) {
    nodes_.erase(&backup);
    return storage::remove_tree(files_, directory_of(backup));
  }

 private:
  std::string directory_of(const CopiedNode& backup) const {
    return fmt::format("{}/node-{}", scratch_,
                       std::filesystem::path(backup.directory).filename().string());
  }

  storage::FileSystem& files_;
  const std::string scratch_;
  const CatalogIndex saved_;
  const storage::BackupProgress& progress_;
  std::map<const CopiedNode*, std::unique_ptr<RestoredNode>> nodes_;
};

/// Returns the definitions under which nodes serve the queue or its partitions, oldest first.
std::vector<v1::QueueDefinition> served_parts(const CatalogState& catalog,
                                              const v1::QueueDefinition& queue) {
  std::vector<v1::QueueDefinition> parts;
  for (const v1::Partition& partition : queue.partitions())
    copy_supported_arguments(queue, parts.emplace_back(definition_of(queue, partition)));
  if (parts.empty()) parts.push_back(queue);
  std::ranges::sort(parts, {}, &v1::QueueDefinition::id);
  Policies::Matches matches;
  catalog.policies().match(policy_target(queue), queue.vhost(), queue.name(), matches);
  for (v1::QueueDefinition& part : parts) part = with_policies(part, matches);
  return parts;
}

/// Returns the backup of `owner`, or else that of one of the shard's in-sync replicas.
Result<const CopiedNode*> find_source(const std::string& owner, const v1::ShardPlacement& placement,
                                      const std::vector<CopiedNode>& backups) {
  const CopiedNode* source = nullptr;
  for (const CopiedNode& backup : backups) {
    const std::string& node = backup.manifest.identity.node_id;
    if (node == owner) return &backup;
    if (is_in_sync(placement.replica_set(), node)) source = &backup;
  }
  if (source != nullptr) return source;
  return Status(Code::kNotFound,
                fmt::format("node {} has messages of the queue; collect the backups of all nodes "
                            "in one directory, and specify that",
                            owner));
}

v1::CatalogEntry describe_queue(const CatalogState& catalog, const v1::QueueDefinition& queue) {
  v1::CatalogEntry entry;
  *entry.add_changes()->mutable_queue_created() = queue;
  for (const std::uint64_t number : catalog.bindings_to(queue.vhost(), queue.name()))
    *entry.add_changes()->mutable_binding_created() = *catalog.find_binding(number);
  return entry;
}

}  // namespace

Status extract_queue(storage::FileSystem& files, const std::string& backup,
                     const std::string& vhost, const std::string& name, const std::string& scratch,
                     const storage::BackupProgress& progress) {
  SEGUE_RETURN_IF_ERROR(check_cluster_backup(files, backup));
  const std::vector<CopiedNode> backups = find_backups(files, backup);
  if (backups.empty()) return storage::read_backup_manifest(files, backup).status();
  SEGUE_ASSIGN_OR_RETURN(catalog, newest_catalog(files, backups));
  RestoredNodes nodes(files, scratch, catalog.index(), progress);
  const auto leader = find_source(catalog.leader().id(), catalog.placement(kCatalogShard), backups);
  if (leader) {
    SEGUE_ASSIGN_OR_RETURN(node, nodes.open(**leader));
    node->complete_catalog(catalog);
  }
  const v1::QueueDefinition* const queue = catalog.find_queue(vhost, name);
  if (queue == nullptr) {
    return {Code::kNotFound, fmt::format("{} has no queue {} in virtual host {}", backup,
                                         quoted_name(name), quoted_name(vhost))};
  }
  const std::vector<v1::QueueDefinition> parts = served_parts(catalog, *queue);
  std::vector<const CopiedNode*> sources;  // of each part
  for (const v1::QueueDefinition& part : parts) {
    const auto& placement = catalog.placement(ShardId(static_cast<std::uint16_t>(part.shard())));
    SEGUE_ASSIGN_OR_RETURN(source, find_source(placement.node(), placement, backups));
    sources.push_back(source);
  }
  if (leader && std::ranges::count(sources, *leader) == 0)
    SEGUE_RETURN_IF_ERROR(nodes.discard(**leader));

  const std::string path = scratch + "/queue";
  std::ofstream out(path, std::ios::binary);
  SerializeDelimitedToOstream(describe_queue(catalog, *queue), &out);
  for (std::size_t i = 0; i < parts.size(); ++i) {
    SEGUE_ASSIGN_OR_RETURN(node, nodes.open(*sources[i]));
    SEGUE_RETURN_IF_ERROR(node->write_messages(parts[i], out));
  }
  if (out.flush()) return {};
  return {Code::kIoError, fmt::format("cannot write {}; check the free space", path)};
}

}  // namespace segue::node
