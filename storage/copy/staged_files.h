#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/base/checksum.h"
#include "common/base/step.h"
#include "storage/api/shard_copies.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// Computes StagedFile::checksum in short steps.
class PrefixChecksum {
 public:
  /// Reads the next part of the first `bytes` bytes of `file`. Returns kDone after the last part.
  /// Missing bytes count as zeros.
  Result<Step> step(File& file, std::uint64_t bytes);
  /// Returns the checksum of the parts that were read, and is then ready for another file.
  std::uint64_t take();
  void reset();

 private:
  StreamingChecksum checksum_;
  std::uint64_t offset_ = 0;
};

/// Lists the segment files in a staging directory, and makes them durable. Omits those that it
/// cannot read, which are therefore sent again. Background thread only.
class StagedFiles {
 public:
  StagedFiles(FileSystem& files, std::string directory)
      : files_(files), directory_(std::move(directory)) {}

  /// Does a few milliseconds of the work. Returns kDone when finished.
  Step step();
  std::vector<StagedFile> take() { return std::move(listed_); }

 private:
  /// Returns the paths of the entries of the subdirectory `path`.
  std::vector<std::string> entries_of(const std::string& path) const;
  /// Returns kDone once the file is listed.
  Result<Step> read_part(const std::string& path);

  FileSystem& files_;
  const std::string directory_;
  std::optional<std::vector<std::string>> queues_;  // the directories that are still to be listed
  std::vector<std::string> paths_;                  // the last one is being read
  std::unique_ptr<File> file_;
  PrefixChecksum checksum_;
  std::vector<StagedFile> listed_;
};

}  // namespace segue::storage
