#include "storage/io/file_system.h"

#include <fmt/format.h>

namespace segue::storage {

std::string parent_of(const std::string& path) {
  const std::size_t slash = path.rfind('/');
  if (slash == std::string::npos) return ".";
  return slash == 0 ? "/" : path.substr(0, slash);
}

std::string relative_to(const std::string& root, const std::string& path) {
  return path.starts_with(root + "/") ? path.substr(root.size() + 1) : path;
}

std::string without_slash(std::string path) {
  while (path.size() > 1 && path.back() == '/') path.pop_back();
  return path;
}

Result<std::vector<std::string>> list_if_exists(FileSystem& files, const std::string& path) {
  auto names = files.list(path);
  if (!names.is_ok() && names.status().code() == Code::kNotFound) return std::vector<std::string>();
  return names;
}

Result<std::string> read_bytes(File& file, std::uint64_t offset, std::size_t size) {
  std::string bytes(size, '\0');
  SEGUE_ASSIGN_OR_RETURN(read, file.read(offset, bytes.data(), size));
  bytes.resize(read);
  return bytes;
}

Result<std::string> read_start(FileSystem& files, const std::string& path, std::size_t size) {
  SEGUE_ASSIGN_OR_RETURN(file, files.open(path, OpenMode::kRead));
  return read_bytes(*file, 0, size);
}

Status remove_tree(FileSystem& files, const std::string& path) {
  if (!files.exists(path)) return {};
  const auto names = files.list(path);
  if (!names.is_ok()) return files.remove(path);
  for (const std::string& name : *names) {
    SEGUE_RETURN_IF_ERROR(remove_tree(files, fmt::format("{}/{}", path, name)));
  }
  return files.remove_directory(path);
}

Result<std::uint64_t> size_of(FileSystem& files, const std::string& path) {
  SEGUE_ASSIGN_OR_RETURN(file, files.open(path, OpenMode::kRead));
  return file->size();
}

Status replace_file(FileSystem& files, const std::string& path,
                    std::span<const std::string_view> parts,
                    const std::function<void(const Status&)>& fatal) {
  const std::string next = path + ".new";
  // Opening does not truncate, so remove any file left by an earlier attempt.
  SEGUE_RETURN_IF_ERROR(files.remove(next));
  SEGUE_ASSIGN_OR_RETURN(file, files.open(next, OpenMode::kReadWrite));
  if (Status written = file->write(0, parts); !written.is_ok()) {
    file.reset();
    // Delete the partial file to free its space. If that fails too, the next attempt deletes it.
    (void)files.remove(next);
    return written;
  }
  Status synced = file->sync();
  if (synced.is_ok()) {
    SEGUE_RETURN_IF_ERROR(files.rename(next, path));
    synced = files.sync_directory(parent_of(path));
  }
  if (!synced.is_ok()) fatal(synced);
  return synced;
}

Status replace_file(FileSystem& files, const std::string& path, std::string_view text) {
  return replace_file(files, path, std::span(&text, 1), [](const Status&) {});
}

}  // namespace segue::storage
