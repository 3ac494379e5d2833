#include "storage/io/overlay_file_system.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstring>
#include <span>
#include <string_view>
#include <utility>

namespace segue::storage {

namespace {

using Content = OverlayFileSystem::Content;

std::string parent_or_none(const std::string& path) {
  const std::size_t slash = path.rfind('/');
  return slash == std::string::npos || slash == 0 ? std::string() : path.substr(0, slash);
}

Status not_found(const std::string& path) {
  return Status(Code::kNotFound, path + ": no such file").in_file(path);
}

class OverlayFile final : public File {
 public:
  OverlayFile(FileSystem& base, std::string path, std::shared_ptr<Content> content)
      : File(std::move(path)), base_(base), content_(std::move(content)) {}

  Result<std::size_t> read(std::uint64_t offset, char* to, std::size_t size) override {
    if (offset >= content_->size) return std::size_t{0};
    size = static_cast<std::size_t>(std::min<std::uint64_t>(size, content_->size - offset));
    std::memset(to, 0, size);
    auto chunk = content_->chunks.upper_bound(offset);
    if (chunk != content_->chunks.begin()) --chunk;
    // Do not read overwritten ranges from the base file, because they may have bad sectors.
    std::uint64_t done = offset;
    for (; chunk != content_->chunks.end() && chunk->first < offset + size; ++chunk) {
      const std::uint64_t begin = std::max(chunk->first, offset);
      const std::uint64_t end =
          std::min<std::uint64_t>(chunk->first + chunk->second.size(), offset + size);
      if (begin >= end) continue;
      SEGUE_RETURN_IF_ERROR(read_base(done, to + (done - offset), begin - done));
      std::memcpy(to + (begin - offset), chunk->second.data() + (begin - chunk->first),
                  static_cast<std::size_t>(end - begin));
      done = end;
    }
    SEGUE_RETURN_IF_ERROR(read_base(done, to + (done - offset), offset + size - done));
    return size;
  }
  Status write(std::uint64_t offset, std::span<const std::string_view> chunks) override {
    for (const std::string_view chunk : chunks) {
      content_->write(offset, chunk);
      offset += chunk.size();
    }
    return {};
  }
  Status sync() override { return {}; }
  Status truncate(std::uint64_t size) override {
    content_->truncate(size);
    return {};
  }
  Result<std::uint64_t> size() override { return content_->size; }

 private:
  Status read_base(std::uint64_t offset, char* to, std::size_t size) {
    if (size == 0 || offset >= content_->base_size) return {};
    if (file_ == nullptr) {
      SEGUE_ASSIGN_OR_RETURN(opened, base_.open(content_->base, OpenMode::kRead));
      file_ = std::move(opened);
    }
    size = static_cast<std::size_t>(std::min<std::uint64_t>(size, content_->base_size - offset));
    return file_->read(offset, to, size).status();
  }

  FileSystem& base_;
  const std::shared_ptr<Content> content_;
  std::unique_ptr<File> file_;  // the file in the underlying file system, opened on first use
};

}  // namespace

// ---- Content

/// Removes the range [offset, end) from the written chunks.
void OverlayFileSystem::Content::clear(std::uint64_t offset, std::uint64_t end) {
  auto chunk = chunks.upper_bound(offset);
  if (chunk != chunks.begin()) --chunk;
  while (chunk != chunks.end() && chunk->first < end) {
    const std::uint64_t first = chunk->first;
    std::string bytes = std::move(chunk->second);
    const std::uint64_t last = first + bytes.size();
    if (last <= offset) {
      chunk->second = std::move(bytes);
      ++chunk;
      continue;
    }
    chunk = chunks.erase(chunk);
    if (last > end) chunks.emplace(end, bytes.substr(static_cast<std::size_t>(end - first)));
    if (first < offset) {
      bytes.resize(static_cast<std::size_t>(offset - first));
      chunks.emplace(first, std::move(bytes));
    }
  }
}

void OverlayFileSystem::Content::write(std::uint64_t offset, std::string_view bytes) {
  if (bytes.empty()) return;
  const std::uint64_t end = offset + bytes.size();
  clear(offset, end);
  // Unwritten ranges past the base file's end read as zeros, so zeros need not be stored there.
  const bool zeros = offset >= base_size && bytes.find_first_not_of('\0') == std::string_view::npos;
  if (!zeros) chunks.emplace(offset, bytes);
  size = std::max(size, end);
}

void OverlayFileSystem::Content::truncate(std::uint64_t to) {
  if (to < size) clear(to, size);
  base_size = std::min(base_size, to);
  size = to;
}

// ---- directory operations

bool OverlayFileSystem::is_in_base(const std::string& path) {
  return !deleted_.contains(path) && base_.exists(path);
}

bool OverlayFileSystem::exists(const std::string& path) {
  return files_.contains(path) || directories_.contains(path) || is_in_base(path);
}

bool OverlayFileSystem::is_directory(const std::string& path) {
  if (files_.contains(path)) return false;
  return directories_.contains(path) || (is_in_base(path) && base_.list(path).is_ok());
}

Result<std::vector<std::string>> OverlayFileSystem::list(const std::string& path) {
  std::set<std::string> names;
  if (is_in_base(path)) {
    SEGUE_ASSIGN_OR_RETURN(base, base_.list(path));
    for (std::string& name : base) {
      if (!deleted_.contains(fmt::format("{}/{}", path, name))) names.insert(std::move(name));
    }
  } else if (!directories_.contains(path)) {
    return not_found(path);
  }
  const std::string prefix = path + "/";
  const auto add = [&](const std::string& known) {
    const std::string name = known.substr(prefix.size());
    if (name.find('/') == std::string::npos) names.insert(name);
  };
  for (auto at = files_.lower_bound(prefix); at != files_.end() && at->first.starts_with(prefix);
       ++at) {
    add(at->first);
  }
  for (auto at = directories_.lower_bound(prefix);
       at != directories_.end() && at->starts_with(prefix); ++at) {
    add(*at);
  }
  return std::vector<std::string>(names.begin(), names.end());
}

Status OverlayFileSystem::make_directories(const std::string& path) {
  for (std::string at = path; !at.empty() && !exists(at); at = parent_or_none(at)) {
    directories_.insert(at);
  }
  return {};
}

void OverlayFileSystem::mark_deleted(const std::string& path) {
  files_.erase(path);
  directories_.erase(path);
  if (base_.exists(path)) deleted_.insert(path);
}

Status OverlayFileSystem::remove(const std::string& path) {
  mark_deleted(path);
  return {};
}

Status OverlayFileSystem::remove_directory(const std::string& path) {
  if (!exists(path)) return {};
  SEGUE_ASSIGN_OR_RETURN(names, list(path));
  if (!names.empty()) return Status(Code::kIoError, path + ": remove directory: is not empty");
  mark_deleted(path);
  return {};
}

Result<std::shared_ptr<Content>> OverlayFileSystem::copy_up(const std::string& path) {
  if (const auto known = files_.find(path); known != files_.end()) return known->second;
  auto content = std::make_shared<Content>();
  if (is_in_base(path)) {
    SEGUE_ASSIGN_OR_RETURN(size, size_of(base_, path));
    content->base = path;
    content->base_size = content->size = size;
  } else if (!is_directory(parent_or_none(path))) {
    return not_found(path);
  }
  files_[path] = content;
  return content;
}

Result<std::unique_ptr<File>> OverlayFileSystem::open(const std::string& path, OpenMode mode) {
  const bool writes = mode == OpenMode::kReadWrite || mode == OpenMode::kReadWriteDirect;
  if (!writes && !files_.contains(path)) {
    if (deleted_.contains(path) || directories_.contains(path)) return not_found(path);
    return base_.open(path, mode);
  }
  SEGUE_ASSIGN_OR_RETURN(content, copy_up(path));
  return std::unique_ptr<File>(std::make_unique<OverlayFile>(base_, path, std::move(content)));
}

Status OverlayFileSystem::rename(const std::string& from, const std::string& to) {
  if (!exists(from)) return not_found(from);
  if (!is_directory(parent_or_none(to))) return not_found(to);
  if (is_directory(from)) return rename_directory(from, to);
  SEGUE_ASSIGN_OR_RETURN(content, copy_up(from));
  mark_deleted(from);
  files_[to] = std::move(content);
  return {};
}

Status OverlayFileSystem::rename_directory(const std::string& from, const std::string& to) {
  SEGUE_ASSIGN_OR_RETURN(names, list(from));
  SEGUE_RETURN_IF_ERROR(make_directories(to));
  for (const std::string& name : names) {
    SEGUE_RETURN_IF_ERROR(rename(fmt::format("{}/{}", from, name), fmt::format("{}/{}", to, name)));
  }
  mark_deleted(from);
  return {};
}

Status OverlayFileSystem::link(const std::string& from, const std::string& /*to*/) {
  return Status(Code::kNotImplemented, from + ": hard links are not supported in a dry run");
}

Status OverlayFileSystem::sync_directory(const std::string& path) {
  return is_directory(path) ? Status() : not_found(path);
}

Status OverlayFileSystem::sync_all(const std::string& path) {
  return exists(path) ? Status() : not_found(path);
}

Result<std::uint64_t> OverlayFileSystem::free_bytes(const std::string& path) {
  return base_.free_bytes(path);
}

Result<std::unique_ptr<FileLock>> OverlayFileSystem::lock(const std::string& path) {
  if (locks_ == Locks::kHeldByCaller) return std::make_unique<FileLock>();
  return base_.lock(path);
}

}  // namespace segue::storage
