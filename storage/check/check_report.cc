#include "storage/check/check_report.h"

#include <fmt/format.h>

#include <string_view>

#include "storage/io/file_system.h"

namespace segue::storage {

namespace {

constexpr std::uint64_t kProgressBytes = 8u << 20;

}  // namespace

void CheckReport::add(CheckFinding finding) {
  (finding.kind == CheckFinding::Kind::kProblem ? totals_.problems : totals_.notes) += 1;
  finding.file = relative_to(root_, finding.file);
  if (finding.file != last_.file || finding.kind != last_.kind) end_of_file();
  last_ = finding;
  if (++in_file_ <= kMaxPerFile && on_finding_) on_finding_(finding);
}

void CheckReport::end_of_file() {
  if (in_file_ > kMaxPerFile && on_finding_) {
    CheckFinding more;
    more.kind = last_.kind;
    more.file = last_.file;
    more.queue = last_.queue;
    more.what = fmt::format("and {} more in this file", in_file_ - kMaxPerFile);
    on_finding_(more);
  }
  in_file_ = 0;
  last_ = {};
}

void CheckReport::problem(const std::string& file, const Status& status) {
  CheckFinding finding;
  finding.file = status.path().empty() ? file : std::string(status.path());
  finding.what = status.message();
  // Do not print the path twice.
  if (finding.what.starts_with(finding.file + ": ")) finding.what.erase(0, finding.file.size() + 2);
  finding.offset = status.offset();
  add(std::move(finding));
}

void CheckReport::bytes(std::uint64_t count) {
  totals_.bytes += count;
  if (totals_.bytes - bytes_reported_ < kProgressBytes) return;
  bytes_reported_ = totals_.bytes;
  report_progress();
}

}  // namespace segue::storage
