#include "storage/check/queue_check.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>

#include "common/text/number_format.h"
#include "storage/check/segment_check.h"
#include "storage/recovery/recovery_copies.h"

namespace segue::storage {

namespace {

/// Returns true for the name of a segment's data, index or temporary file.
bool is_segment_file(const std::string& name) {
  return segment_of_file_name(name, ".data") || segment_of_file_name(name, ".index") ||
         segment_of_file_name(name, ".data.new");
}

class QueueCheck {
 public:
  QueueCheck(SegmentContext& context, CheckReport& report, const std::string& queues_directory,
             const CheckpointQueue& listed, DamagedMessages& damaged)
      : context_(context),
        report_(report),
        damaged_(damaged),
        listed_(listed),
        queue_{listed.id, queue_name_of_directory(listed.directory),
               queues_directory + "/" + listed.directory} {}

  void run(std::vector<MissingSegment>& missing, std::vector<UnlistedFiles>& unlisted) {
    auto names = context_.files.list(queue_.directory);
    if (names.is_ok()) {
      names_ = std::move(*names);
    } else if (names.status().code() != Code::kNotFound) {
      return report_.problem(queue_.directory, names.status());
    }
    const SegmentChoice choice = choose();
    for (const CheckpointSegment& segment : choice.segments) {
      SegmentCheck(context_.files, report_, queue_, segment, damaged_).run();
    }
    for (const CheckpointSegment& segment : choice.missing) {
      missing.push_back({listed_.id,
                         queue_.directory + "/" + segment_file_name(segment.name(), ".data"),
                         segment.first, segment.last, segment.valid});
    }
    check_names(choice, unlisted);
  }

 private:
  SegmentChoice choose() {
    auto copies = find_copies(context_, listed_.id, queue_.directory, names_, listed_.segments);
    if (!copies.is_ok()) report_.problem(queue_.directory, copies.status());
    std::vector<NamedSegment> checkpointed;
    for (const CheckpointSegment& segment : listed_.segments) {
      checkpointed.push_back(
          {segment, std::binary_search(names_.begin(), names_.end(),
                                       segment_file_name(segment.name(), ".data"))});
    }
    return choose_segments(std::move(checkpointed),
                           copies.is_ok() ? std::move(*copies) : std::vector<FoundCopy>());
  }

  void check_names(const SegmentChoice& choice, std::vector<UnlistedFiles>& unlisted) {
    std::set<std::string> known{"queue_stat"};
    for (const CheckpointSegment& segment : choice.segments) {
      known.insert(segment_file_name(segment.name(), ".data"));
      known.insert(segment_file_name(segment.name(), ".index"));
    }
    std::uint64_t extra_files = 0;
    std::string first;
    for (const std::string& name : names_) {
      if (known.contains(name)) continue;
      if (!is_segment_file(name)) {
        report_.problem(queue_.directory + "/" + name,
                        "is not a Segue file; the next startup removes it");
      } else if (++extra_files == 1) {
        first = name;
      }
    }
    if (extra_files == 0) return;
    CheckFinding finding;
    finding.kind = CheckFinding::Kind::kNote;
    finding.file = queue_.directory;
    finding.queue = queue_.name;
    finding.what =
        fmt::format("{} not in the checkpoint (first: {}): flushed later, or awaiting deletion",
                    counted(extra_files, "segment file"), first);
    Sequence above;
    for (const CheckpointSegment& segment : listed_.segments) {
      above = std::max(above, segment.last);
    }
    unlisted.push_back({std::move(finding), listed_.id, queue_.directory, above});
  }

  SegmentContext& context_;
  CheckReport& report_;
  DamagedMessages& damaged_;
  const CheckpointQueue& listed_;
  const SegmentCheck::Queue queue_;
  std::vector<std::string> names_;
};

}  // namespace

void check_queue(SegmentContext& context, CheckReport& report, const std::string& queues_directory,
                 const CheckpointQueue& listed, std::vector<MissingSegment>& missing,
                 std::vector<UnlistedFiles>& unlisted, DamagedMessages& damaged) {
  QueueCheck(context, report, queues_directory, listed, damaged).run(missing, unlisted);
}

}  // namespace segue::storage
