#include "storage/io/file_releaser.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <memory>
#include <string>
#include <thread>

#include "storage/io/posix_file_system.h"
#include "tests/fakes/eventually.h"
#include "tests/fakes/process.h"

namespace segue::storage {
namespace {

/// Detects that a descriptor was closed: the read end of a pipe reports EOF once the write end
/// closes.
struct Pipe {
  Pipe() { EXPECT_EQ(::pipe2(ends.data(), O_CLOEXEC | O_NONBLOCK), 0); }
  ~Pipe() { ::close(ends[0]); }
  bool is_at_end() const {
    char byte = 0;
    return ::read(ends[0], &byte, 1) == 0;
  }
  std::array<int, 2> ends{};
};

TEST(FileReleaser, ClosesAReleasedDescriptor) {
  Pipe pipe;
  FileReleaser releaser;
  releaser.release(FileDescriptor(pipe.ends[1]));
  EXPECT_TRUE(eventually([&] { return pipe.is_at_end(); }));
}

TEST(FileReleaser, ClosesDescriptorsBeyondTheQueueLimit) {
  std::array<Pipe, FileReleaser::kMaxQueuedFiles * 2> pipes;
  FileReleaser releaser;
  for (const Pipe& pipe : pipes) releaser.release(FileDescriptor(pipe.ends[1]));
  for (const Pipe& pipe : pipes) EXPECT_TRUE(eventually([&] { return pipe.is_at_end(); }));
}

TEST(FileReleaser, DestructorClosesTheRemainingDescriptors) {
  std::array<Pipe, 8> pipes;
  {
    FileReleaser releaser;
    for (const Pipe& pipe : pipes) releaser.release(FileDescriptor(pipe.ends[1]));
  }
  for (const Pipe& pipe : pipes) {
    EXPECT_TRUE(pipe.is_at_end());
  }
}

class RemovedFile : public ::testing::Test {
 protected:
  static constexpr std::int64_t kBytes = 8 << 20;

  void SetUp() override {
    path_ = directory_ + "/large";
    auto file = files_->open(path_, OpenMode::kReadWrite);
    ASSERT_TRUE(file);
    const std::string bytes(kBytes, 'x');
    const std::array<std::string_view, 1> chunks = {bytes};
    ASSERT_TRUE((*file)->write(0, chunks));
    // Observe the file through O_PATH, which does not prevent FileReleaser from taking a file lease
    // (F_SETLEASE).
    held_ = ::open(path_.c_str(), O_PATH | O_CLOEXEC);
    ASSERT_GE(held_, 0);
  }
  void TearDown() override { ::close(held_); }
  struct stat info() const {
    struct stat info{};
    EXPECT_EQ(::fstat(held_, &info), 0);
    return info;
  }

  std::unique_ptr<PosixFileSystem> files_ = std::make_unique<PosixFileSystem>();
  const TempDir temporary_;
  const std::string directory_ = temporary_.path();
  std::string path_;
  int held_ = -1;
};

TEST_F(RemovedFile, IsUnlinkedImmediatelyAndTruncatedGradually) {
  const int alone = ::open(path_.c_str(), O_WRONLY | O_CLOEXEC);
  const bool leases = ::fcntl(alone, F_SETLEASE, F_WRLCK) == 0;
  ::close(alone);
  if (!leases) GTEST_SKIP() << "the file system does not support leases";
  EXPECT_TRUE(files_->remove(path_));
  EXPECT_FALSE(files_->exists(path_));
  EXPECT_TRUE(files_->remove(path_));  // removing a missing file succeeds
  ASSERT_TRUE(eventually([&] { return info().st_size != kBytes; }));
  files_.reset();
  EXPECT_EQ(info().st_nlink, 0u);
}

TEST_F(RemovedFile, CanBeOpenedThroughProcWhileBeingTruncated) {
  const int file = ::open(path_.c_str(), O_WRONLY | O_CLOEXEC);
  if (::fcntl(file, F_SETLEASE, F_WRLCK) != 0) {
    ::close(file);
    GTEST_SKIP() << "the file system does not support leases";
  }
  ASSERT_EQ(::fcntl(file, F_SETLEASE, F_UNLCK), 0);
  ASSERT_EQ(::unlink(path_.c_str()), 0);
  FileReleaser releaser;
  // Pass a duplicate descriptor. Duplicates share file leases (F_SETLEASE), so the test can see the
  // releaser's lease through `file`.
  releaser.release(FileDescriptor(::dup(file)));
  ASSERT_TRUE(eventually([&] { return info().st_size != kBytes; }));
  // The releaser must have dropped its lease. Opening a leased file sends SIGIO to the lease
  // holder, which would kill this process.
  EXPECT_EQ(::fcntl(file, F_GETLEASE), F_UNLCK);
  const std::string path = "/proc/self/fd/" + std::to_string(file);
  const int reader = ::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  EXPECT_GE(reader, 0);
  ::close(reader);
  ::close(file);
}

TEST_F(RemovedFile, IsTruncatedOnlyAfterItsLastReaderHasClosedIt) {
  FileDescriptor kept(::open(path_.c_str(), O_WRONLY | O_CLOEXEC));
  if (::fcntl(kept.get(), F_SETLEASE, F_WRLCK) != 0) {
    GTEST_SKIP() << "the file system does not support leases";
  }
  ASSERT_EQ(::fcntl(kept.get(), F_SETLEASE, F_UNLCK), 0);
  auto reader = files_->open(path_, OpenMode::kRead);
  ASSERT_TRUE(reader);
  ASSERT_EQ(::unlink(path_.c_str()), 0);
  Pipe later;
  FileReleaser releaser;
  releaser.release(std::move(kept));
  // The releaser works in order. Once it has closed the pipe, it has also examined the open file.
  releaser.release(FileDescriptor(later.ends[1]));
  ASSERT_TRUE(eventually([&] { return later.is_at_end(); }));
  EXPECT_EQ(info().st_size, kBytes);
  reader->reset();
  EXPECT_TRUE(eventually([&] { return info().st_size != kBytes; }));
}

TEST_F(RemovedFile, IsNotTruncatedWhenItHasAnotherLink) {
  const std::string other = directory_ + "/other";
  ASSERT_TRUE(files_->link(path_, other));
  EXPECT_TRUE(files_->remove(path_));
  files_.reset();
  EXPECT_EQ(info().st_size, kBytes);
}

TEST_F(RemovedFile, LeavesTheFolderReadyToBeRemoved) {
  EXPECT_TRUE(files_->remove(path_));
  EXPECT_TRUE(files_->remove_directory(directory_));
  EXPECT_FALSE(files_->exists(directory_));
}

}  // namespace
}  // namespace segue::storage
