#pragma once

#include <fcntl.h>
#include <gtest/gtest.h>
#include <poll.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace segue {

/// A temporary directory. The destructor deletes it with its contents.
class TempDir {
 public:
  TempDir() {
    std::string pattern = (std::filesystem::temp_directory_path() / "segue-test.XXXXXX").string();
    if (mkdtemp(pattern.data()) == nullptr) {
      std::perror("mkdtemp");
      std::abort();
    }
    path_ = pattern;
  }
  ~TempDir() {
    std::error_code ignored;
    std::filesystem::remove_all(path_, ignored);
  }
  TempDir(const TempDir&) = delete;
  TempDir& operator=(const TempDir&) = delete;

  const std::string& path() const { return path_; }
  /// Writes a file in the directory and returns its path.
  std::string write(const std::string& name, std::string_view text) const {
    const std::string file = path_ + "/" + name;
    std::ofstream(file, std::ios::binary) << text;
    return file;
  }

 private:
  std::string path_;
};

/// A child process whose output is captured. Not thread-safe.
///
/// The child gets SIGKILL when this object is destroyed or the creating thread exits. A sanitizer
/// report on its stderr fails the test. Stderr goes to an in-memory file, so logging never blocks.
/// Stdout is a pipe that is read only during calls on this object.
class Process {
 public:
  using Milliseconds = std::chrono::milliseconds;

  /// Starts `program`, which is a path or a name in SEGUE_BIN_DIR. `environment` lists "NAME=value"
  /// entries to add to the inherited environment.
  explicit Process(const std::string& program, const std::vector<std::string>& arguments = {},
                   const std::vector<std::string>& environment = {}) {
    int out[2];
    int in[2];
    stderr_.fd = memfd_create("stderr", MFD_CLOEXEC);
    if (pipe2(out, O_CLOEXEC) != 0 || fcntl(stderr_.fd, F_SETFL, O_APPEND) != 0 ||
        pipe2(in, O_CLOEXEC) != 0) {
      std::perror("cannot capture the output of a process");
      std::abort();
    }
    pid_ = fork();
    if (pid_ == 0) exec(program, arguments, environment, in[0], out[1], stderr_.fd);
    close(in[0]);
    close(out[1]);
    input_ = in[1];
    stdout_.fd = out[0];
  }
  ~Process() {
    if (running()) {
      kill(SIGKILL);
      wait(Milliseconds(10'000));
    }
    expect_no_sanitizer_report();
    close_input();
    if (stdout_.fd >= 0) close(stdout_.fd);
    close(stderr_.fd);
  }
  Process(const Process&) = delete;
  Process& operator=(const Process&) = delete;

  pid_t pid() const { return pid_; }
  /// Returns true until wait() has observed the exit.
  bool running() const { return pid_ > 0 && !exit_.has_value(); }

  /// Sends a signal to the process, but not to its children. After SIGSTOP, waits until every
  /// thread has stopped, because the others keep running until one of them receives the signal.
  void kill(int signal) const {
    if (!running()) return;
    ::kill(pid_, signal);
    if (signal != SIGSTOP) return;
    siginfo_t info{};
    waitid(P_PID, static_cast<id_t>(pid_), &info, WSTOPPED | WEXITED | WNOWAIT);
  }
  /// Sends SIGKILL and waits for the process to exit.
  void kill_now() {
    kill(SIGKILL);
    wait(Milliseconds(10'000));
  }
  /// Sends SIGTERM and returns the result of wait().
  std::optional<int> terminate(Milliseconds timeout = Milliseconds(20'000)) {
    kill(SIGTERM);
    return wait(timeout);
  }

  /// Waits for the process to exit. Returns its exit code, 128 plus the signal that killed it, or
  /// nullopt after `timeout`.
  std::optional<int> wait(Milliseconds timeout = Milliseconds(20'000)) {
    if (exit_.has_value()) return exit_;
    const auto deadline = std::chrono::steady_clock::now() + timeout;
    for (;;) {
      int status = 0;
      if (waitpid(pid_, &status, WNOHANG) == pid_) {
        exit_ = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
        while (read_some(Milliseconds(0))) {
        }
        return exit_;
      }
      if (std::chrono::steady_clock::now() >= deadline) return std::nullopt;
      // A closed pipe means that the process is about to exit.
      read_some(Milliseconds(stdout_.fd < 0 ? 1 : 10));
    }
  }

  /// These wait for `text` to appear after the previous match on the same stream. They return false
  /// if the process exits or `timeout` elapses first.
  bool wait_for_stdout(std::string_view text, Milliseconds timeout = Milliseconds(20'000)) {
    return wait_for(stdout_, text, timeout);
  }
  bool wait_for_stderr(std::string_view text, Milliseconds timeout = Milliseconds(20'000)) {
    return wait_for(stderr_, text, timeout);
  }

  /// These return the output captured so far.
  const std::string& stdout_text() {
    read_some(Milliseconds(0));
    return stdout_.text;
  }
  const std::string& stderr_text() {
    read_some(Milliseconds(0));
    return stderr_.text;
  }

  /// Writes to stdin, blocking while the pipe is full. Returns false if the write fails.
  bool write_input(std::string_view text) {
    while (!text.empty()) {
      const ssize_t written = ::write(input_, text.data(), text.size());
      if (written < 0 && errno == EINTR) continue;
      if (written <= 0) return false;
      text.remove_prefix(static_cast<std::size_t>(written));
    }
    return true;
  }
  void close_input() {
    if (input_ >= 0) close(input_);
    input_ = -1;
  }

 private:
  struct Output {
    int fd = -1;
    std::string text;
    std::size_t found = 0;  // offset in `text` at which wait_for() resumes searching
  };

  [[noreturn]] static void exec(const std::string& program,
                                const std::vector<std::string>& arguments,
                                const std::vector<std::string>& environment, int in, int out,
                                int err) {
    dup2(in, 0);
    dup2(out, 1);
    dup2(err, 2);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    // Signals that the test blocks must not stay blocked in the child.
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, nullptr);
    for (const std::string& variable : environment) putenv(const_cast<char*>(variable.c_str()));
    std::string path = program;
#ifdef SEGUE_BIN_DIR
    if (program.find('/') == std::string::npos) path = std::string(SEGUE_BIN_DIR) + "/" + program;
#endif
    std::vector<char*> argv{path.data()};
    for (const std::string& argument : arguments) {
      argv.push_back(const_cast<char*>(argument.c_str()));
    }
    argv.push_back(nullptr);
    execv(path.c_str(), argv.data());
    std::fprintf(stderr, "cannot run %s: %s\n", path.c_str(), std::strerror(errno));
    _exit(127);
  }

  // Looks for a sanitizer report on stderr. The exit code is not enough: a killed process has none,
  // and many tests ignore it.
  void expect_no_sanitizer_report() const {
    for (const std::string_view mark : {"Sanitizer: ", "runtime error: "}) {
      const std::size_t at = stderr_.text.find(mark);
      if (at == std::string::npos) continue;
      // On the first line, rfind() returns npos, and adding 1 wraps around to 0.
      const std::size_t from = stderr_.text.rfind('\n', at) + 1;
      ADD_FAILURE() << "process " << pid_ << ": " << stderr_.text.substr(from, 8000);
      return;
    }
  }

  bool wait_for(Output& output, std::string_view text, Milliseconds timeout) {
    const auto deadline = std::chrono::steady_clock::now() + timeout;
    bool ended = false;
    for (;;) {
      const std::size_t at = output.text.find(text, output.found);
      if (at != std::string::npos) {
        output.found = at + text.size();
        return true;
      }
      if (ended || std::chrono::steady_clock::now() >= deadline) return false;
      if (!read_some(Milliseconds(5))) ended = wait(Milliseconds(0)).has_value();
    }
  }

  /// Reads both streams, waiting up to `timeout` for stdout. Returns true if it read any bytes.
  bool read_some(Milliseconds timeout) {
    const std::size_t before = stdout_.text.size() + stderr_.text.size();
    char buffer[65536];
    pollfd readable{stdout_.fd, POLLIN, 0};
    if (poll(&readable, 1, static_cast<int>(timeout.count())) > 0) {
      const ssize_t count = read(stdout_.fd, buffer, sizeof buffer);
      if (count > 0) stdout_.text.append(buffer, static_cast<std::size_t>(count));
      if (count == 0) close(std::exchange(stdout_.fd, -1));  // poll() ignores negative descriptors
    }
    for (;;) {
      const ssize_t count =
          pread(stderr_.fd, buffer, sizeof buffer, static_cast<off_t>(stderr_.text.size()));
      if (count <= 0) return stdout_.text.size() + stderr_.text.size() > before;
      stderr_.text.append(buffer, static_cast<std::size_t>(count));
    }
  }

  pid_t pid_ = -1;
  int input_ = -1;
  Output stdout_;
  Output stderr_;
  std::optional<int> exit_;
};

}  // namespace segue
