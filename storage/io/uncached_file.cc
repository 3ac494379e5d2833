#include "storage/io/uncached_file.h"

#include "storage/io/aligned_buffer.h"

namespace segue::storage {

Result<std::unique_ptr<File>> open_to_check(FileSystem& files, const std::string& path) {
  auto direct = files.open(path, OpenMode::kReadDirect);
  if (direct.is_ok()) {
    // Some file systems accept O_DIRECT in open() but then fail every read.
    AlignedBuffer block(AlignedBuffer::kAlignment);
    if ((*direct)->read(0, block.data(), block.size()).is_ok()) return direct;
  }
  return files.open(path, OpenMode::kRead);
}

}  // namespace segue::storage
