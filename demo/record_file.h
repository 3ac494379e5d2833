#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"

namespace segue::demo {

/// An input file split into records. There are two kinds:
///
///  - A Debian package database, such as /var/lib/dpkg/status, has paragraphs of "Field: value"
///    lines separated by blank lines. Each paragraph, including its final newline, is a record
///    with the routing key `<section>.<priority>` (see topic_key.h).
///  - In any other file, each line without its newline is a record with the key "lines.plain".
///
/// A file is a package database if its first paragraph has a `Package` field. Immutable.
class RecordFile {
 public:
  enum class Kind { kPackages, kLines };

  struct Record {
    std::string_view body;  // valid for the lifetime of the RecordFile
    std::string key;
    std::uint64_t hash = 0;  // hash of `body`, used to verify that it is delivered intact
  };

  /// Input limits. kMaxRecordBytes equals a cluster's default maximum message size.
  static constexpr std::size_t kMaxFileBytes = std::size_t{1} << 30;
  static constexpr std::size_t kMaxRecordBytes = std::size_t{16} << 20;
  static constexpr std::size_t kMaxRecords = 10'000'000;

  /// Reads and splits a file. Returns IO_ERROR if it cannot be read, PRECONDITION_FAILED if it is
  /// empty, and CONTENT_TOO_LARGE if it exceeds the limits above.
  static Result<RecordFile> load(const std::string& path);
  /// Like load(), for text in memory. `name` appears in error messages.
  static Result<RecordFile> parse(std::string text, const std::string& name);

  Kind kind() const { return kind_; }
  const std::vector<Record>& records() const { return records_; }
  /// Body bytes of all records.
  std::uint64_t bytes() const { return bytes_; }

 private:
  explicit RecordFile(std::string text);

  void split_packages();
  void split_lines();
  void add(std::string_view body, std::string key);

  // The file's contents. They are on the heap so that each Record::body stays valid when the
  // RecordFile is moved.
  std::unique_ptr<const std::string> text_;
  Kind kind_ = Kind::kLines;
  std::vector<Record> records_;
  std::uint64_t bytes_ = 0;
};

/// Returns the hash that the content check uses to compare bodies.
std::uint64_t body_hash(std::string_view body);

}  // namespace segue::demo
