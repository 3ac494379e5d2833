#pragma once

#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "common/base/random.h"
#include "storage/io/thread_signal.h"
#include "storage/wal/wal_format.h"
#include "storage/wal/wal_recovery.h"
#include "storage/wal/wal_writer.h"
#include "tests/fakes/faulty_file_system.h"

namespace segue::storage {

/// The shard used by single-shard tests.
inline constexpr ShardId kOne{1};

/// A WAL on a fault-injecting file system, together with the records that recovery replayed.
class WalHarness {
 public:
  static constexpr std::uint64_t kNode = 77;

  WalHarness() {
    options.directory = "/wal";
    options.node_hash = kNode;
    options.file_bytes = 8 * kWalBlock;
    options.reserve_bytes = 0;
    options.random = &salts_;
    options.wakeup = [this] { signal_.notify(); };
    options.fatal = [this](const Status& status) {
      std::lock_guard lock(mutex_);
      fatals_.push_back(status);
      signal_.notify();
    };
  }

  Result<RecoveredWal> recover() {
    replayed.clear();
    return recover_wal(files, {"/wal", kNode, applied}, [this](const ReplayedRecord& record) {
      EXPECT_GT(record.index, applied.contains(record.shard) ? applied[record.shard] : LogIndex{0});
      replayed[record.shard].push_back(record);
      return Status::ok();
    });
  }
  Status open() {
    wal.reset();
    auto recovered = recover();
    if (!recovered) return recovered.status();
    auto writer = WalWriter::open(files, options, *recovered);
    if (!writer) return writer.status();
    wal = std::move(*writer);
    for (const auto& [shard, index] : applied) wal->release(shard, index);
    return Status::ok();
  }

  static LogRecord record(std::uint16_t shard, std::uint64_t index, std::string body = "body",
                          bool sync = true) {
    LogRecord result;
    result.shard = ShardId(shard);
    result.index = LogIndex(index);
    result.command = "command " + std::to_string(shard) + "/" + std::to_string(index);
    result.bodies.push_back(SharedBytes::from(std::move(body)));
    result.sync = sync;
    return result;
  }
  static std::string text(const LogRecord& record) {
    std::string all = record.command;
    for (const SharedBytes& body : record.bodies) all += body.view();
    return all;
  }
  static std::string text(const ReplayedRecord& record) {
    return std::string(record.command.view()) + std::string(record.bodies.view());
  }

  /// Appends one record, flushes it immediately and waits until it is committed.
  Status write(LogRecord record) {
    const Committed wanted{record.shard, record.index};
    SEGUE_RETURN_IF_ERROR(wal->append(std::move(record)));
    wal->flush();
    return wait_for(wanted) ? Status::ok() : Status(Code::kIoError, "not committed");
  }
  /// Polls until `wanted` is committed. Returns false on a fatal error, power failure or timeout.
  bool wait_for(const Committed& wanted) {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(60);
    while (std::chrono::steady_clock::now() < deadline) {
      for (const Committed& done : wal->poll()) committed[done.shard] = done.up_to;
      if (committed[wanted.shard] >= wanted.up_to) return true;
      if (!fatals().empty() || files.halted()) return false;
      signal_.wait(std::chrono::milliseconds(20));
    }
    return false;
  }
  std::vector<Status> fatals() const {
    std::lock_guard lock(mutex_);
    return fatals_;
  }
  /// Simulates killing the process. Written data survives, even if it was not synced.
  void kill() {
    files.kill_process();
    discard_writer();
  }
  /// Simulates a power failure. Unsynced data may be lost.
  void crash(Random& random) {
    files.halt_at(1);
    discard_writer();
    files.crash(random);
  }
  std::vector<std::string> wal_files() const {
    std::vector<std::string> paths;
    for (const std::string& path : files.paths()) {
      if (path.ends_with(".wal")) paths.push_back(path);
    }
    return paths;
  }
  /// Returns the file offset at which each group commit starts.
  std::vector<std::uint64_t> groups_of(const std::string& path) const {
    const std::string content = files.content(path);
    const auto header = WalFileHeader::decode(content.data(), path);
    std::vector<std::uint64_t> offsets;
    for (std::uint64_t at = kWalBlock; at < content.size(); at += kWalBlock) {
      if (WalGroupHeader::decode(content.data() + at, header->seed())) offsets.push_back(at);
    }
    return offsets;
  }

  FaultyFileSystem files;
  WalOptions options;
  std::map<ShardId, LogIndex> applied;
  std::map<ShardId, LogIndex> committed;
  std::map<ShardId, std::vector<ReplayedRecord>> replayed;
  std::unique_ptr<WalWriter> wal;

 private:
  void discard_writer() {
    wal.reset();
    std::lock_guard lock(mutex_);
    fatals_.clear();
  }

  SeededRandom salts_{1};
  ThreadSignal signal_;
  mutable std::mutex mutex_;  // guards fatals_, which the WAL thread appends to
  std::vector<Status> fatals_;
};

}  // namespace segue::storage
