#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "segue/admin.h"

namespace segue::cli {

/// Reads a queue's messages and their positions page by page, without consuming them. Not
/// thread-safe.
class BrowseReader {
 public:
  /// Starts after position `after`. If `delayed` is set, reads only messages that are not yet due.
  /// `admin` must outlive the reader.
  BrowseReader(client::Admin& admin, std::string queue, std::uint64_t after, bool delayed = false)
      : admin_(admin), queue_(std::move(queue)), after_(after), delayed_(delayed) {}

  struct Entry {
    std::uint64_t position = 0;
    client::Message message;
    std::optional<std::int64_t> due_ms;  // the Unix time at which a delayed message becomes due
    std::string_view state;              // see client::Admin::BrowsePage
    std::uint32_t delivery_count = 0;
  };
  /// Returns the next page, or an empty vector at the end of the queue.
  client::Result<std::vector<Entry>> next();
  /// Returns the number of messages skipped so far because they are corrupt on disk.
  std::uint64_t corrupt() const { return corrupt_; }

 private:
  client::Admin& admin_;
  std::string queue_;
  std::uint64_t after_;
  bool delayed_;
  std::uint64_t corrupt_ = 0;
  bool more_ = true;
};

}  // namespace segue::cli
