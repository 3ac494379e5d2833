#include "storage/repair/queue_salvage.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <set>
#include <utility>

#include "common/text/number_format.h"
#include "storage/io/file_system.h"
#include "storage/repair/salvage_writer.h"
#include "storage/repair/truncation_point.h"

namespace segue::storage {

namespace {

/// Returns true if `sources` together contain every message of `copy`.
bool have_all(const std::vector<const SalvagedSegment*>& sources, const SalvagedSegment& copy) {
  std::set<Sequence> sequences;
  for (const SalvagedSegment* const source : sources) {
    for (std::size_t i = 0; i < source->entries.size(); ++i) sequences.insert(source->sequence(i));
  }
  for (std::size_t i = 0; i < copy.entries.size(); ++i) {
    if (!sequences.contains(copy.sequence(i))) return false;
  }
  return true;
}

/// Restores the `sealed` flag of segments whose footer is corrupt. A segment is assumed to have
/// been sealed (closed with a footer) if both conditions hold:
/// - A later segment is sealed.
/// - The data after its last record is exactly the size of a footer.
void infer_sealed(std::vector<SalvagedSegment>& segments) {
  std::size_t end = segments.size();
  while (end > 0 && !segments[end - 1].metadata.sealed) --end;
  for (std::size_t i = 0; i < end; ++i) {
    CheckpointSegment& listed = segments[i].metadata;
    if (listed.sealed || listed.data_bytes + SegmentFooter::kSize != segments[i].file_bytes)
      continue;
    listed.sealed = true;
    listed.data_bytes += SegmentFooter::kSize;
  }
}

}  // namespace

Result<SalvagedQueue> QueueSalvage::run() {
  SEGUE_ASSIGN_OR_RETURN(segments, read_segments());
  SEGUE_RETURN_IF_ERROR(resolve_copies(segments));
  SEGUE_RETURN_IF_ERROR(check_no_overlap(segments));
  infer_sealed(segments);
  SEGUE_RETURN_IF_ERROR(truncate_to_wal(segments));
  for (const SalvagedSegment& segment : segments) {
    SEGUE_RETURN_IF_ERROR(write(segment));
    found_.segments.push_back(segment.metadata);
    found_.messages += segment.metadata.valid;
  }
  if (!found_.segments.empty()) found_.last = found_.segments.back().last;
  SEGUE_RETURN_IF_ERROR(move_unused_aside());
  return std::move(found_);
}

Status QueueSalvage::check_no_overlap(const Segments& segments) const {
  for (std::size_t i = 1; i < segments.size(); ++i) {
    if (segments[i].metadata.first > segments[i - 1].metadata.last) continue;
    return Status(Code::kCorruption,
                  fmt::format("{} and {} overlap at sequence {}, so one of them was copied or "
                              "renamed. Move that file out of the data directory",
                              segments[i - 1].data_path(directory_),
                              segments[i].data_path(directory_), segments[i].metadata.first.value));
  }
  return {};
}

Result<QueueSalvage::Segments> QueueSalvage::read_segments() {
  SEGUE_ASSIGN_OR_RETURN(names, list_if_exists(context_.files(), directory_));
  Segments segments;
  for (const std::string& file : names) {
    const auto name = segment_of_file_name(file, ".data");
    if (!name) continue;
    SEGUE_ASSIGN_OR_RETURN(
        segment, salvage_segment(context_.files(), id_, directory_, *name, name->generation > 0));
    if (segment.has_value()) {
      segments.push_back(std::move(*segment));
      continue;
    }
    context_.report_step(
        directory_ + "/" + file,
        fmt::format("contains no readable message; moving it to {}", context_.folder()),
        queue_name());
    SEGUE_RETURN_IF_ERROR(move_aside(*name));
  }
  std::sort(segments.begin(), segments.end(),
            [](const SalvagedSegment& one, const SalvagedSegment& other) {
              return one.metadata.name() < other.metadata.name();
            });
  return segments;
}

/// Chooses between a compacted segment and its original segments when both are still on disk.
///
/// Keeps the originals if they contain every message of the compacted segment. Otherwise keeps the
/// compacted segment. A message that is settled in either version stays settled. Works without a
/// checkpoint.
Status QueueSalvage::resolve_copies(Segments& segments) {
  Segments chosen;
  Segments copies;
  for (SalvagedSegment& segment : segments) {
    (segment.metadata.generation == 0 ? chosen : copies).push_back(std::move(segment));
  }
  std::stable_sort(copies.begin(), copies.end(),
                   [](const SalvagedSegment& one, const SalvagedSegment& other) {
                     return one.metadata.generation < other.metadata.generation;
                   });
  for (SalvagedSegment& copy : copies) {
    const Sequence first = copy.metadata.first;
    const Sequence last = std::max(copy.metadata.last, copy.replaced_last);
    std::vector<const SalvagedSegment*> sources;
    for (const SalvagedSegment& segment : chosen) {
      if (segment.metadata.first <= last && segment.metadata.last >= first)
        sources.push_back(&segment);
    }
    if (have_all(sources, copy)) {
      for (SalvagedSegment& segment : chosen) segment.merge_settlements(copy);
      SEGUE_RETURN_IF_ERROR(move_aside(copy.metadata.name()));
      continue;
    }
    SEGUE_RETURN_IF_ERROR(replace_sources(sources, copy, chosen));
  }
  std::sort(chosen.begin(), chosen.end(),
            [](const SalvagedSegment& one, const SalvagedSegment& other) {
              return one.metadata.first < other.metadata.first;
            });
  segments = std::move(chosen);
  return {};
}

/// Replaces the old segments `sources` with the compacted segment `copy`. After an interrupted
/// compaction, `copy` may cover only part of an old segment. The messages that it does not cover
/// are written to new segments.
Status QueueSalvage::replace_sources(const std::vector<const SalvagedSegment*>& sources,
                                     SalvagedSegment& copy, Segments& chosen) {
  const Sequence first = copy.metadata.first;
  const Sequence last = std::max(copy.metadata.last, copy.replaced_last);
  Segments remainders;
  for (const SalvagedSegment* const source : sources) {
    copy.merge_settlements(*source);
    const std::uint32_t generation = copy.metadata.generation;
    SEGUE_RETURN_IF_ERROR(keep_remainder(*source, source->metadata.first, Sequence{first.value - 1},
                                         generation, remainders));
    SEGUE_RETURN_IF_ERROR(
        keep_remainder(*source, last.next(), source->metadata.last, generation, remainders));
    SEGUE_RETURN_IF_ERROR(move_aside(source->metadata.name()));
  }
  std::erase_if(chosen, [&](const SalvagedSegment& segment) {
    return segment.metadata.first <= last && segment.metadata.last >= first;
  });
  chosen.push_back(std::move(copy));
  for (SalvagedSegment& remainder : remainders) chosen.push_back(std::move(remainder));
  return {};
}

Status QueueSalvage::keep_remainder(const SalvagedSegment& source, Sequence first, Sequence last,
                                    std::uint32_t generation, Segments& remainders) {
  std::optional<Sequence> begin;
  for (std::size_t i = 0; i < source.entries.size() && !begin; ++i) {
    const Sequence sequence = source.sequence(i);
    if (sequence >= first && sequence <= last && source.entries[i].valid()) begin = sequence;
  }
  if (!begin) return {};
  SegmentName name{*begin, generation};
  while (context_.files().exists(data_path(name))) ++name.generation;
  SEGUE_ASSIGN_OR_RETURN(
      written, write_remainder(context_.files(), id_, directory_, source, {*begin, last, name}));
  context_.report_step(source.data_path(directory_),
                       fmt::format("lacks messages that a compacted copy contains; writing its "
                                   "other {} to {} and moving it to {}",
                                   counted(written.metadata.messages, "message"),
                                   segment_file_name(name, ".data"), context_.folder()),
                       queue_name());
  remainders.push_back(std::move(written));
  return {};
}

/// Truncates the segments to drop the newest messages, if WAL replay will restore them. The WAL is
/// more reliable, because a power loss can damage any segment data written since the last
/// checkpoint. Even a valid footer does not rule out such damage.
Status QueueSalvage::truncate_to_wal(Segments& segments) {
  if (in_log_ == nullptr || in_log_->enqueued.empty()) return {};
  const Sequence lowest{in_log_->enqueued.front().first};
  std::vector<SegmentMessageState> stored;
  for (const SalvagedSegment& segment : segments) {
    std::vector<bool> intact(segment.entries.size(), true);
    if (segment.metadata.last >= lowest) {
      SEGUE_ASSIGN_OR_RETURN(found, find_intact(context_.files(), id_, directory_, segment));
      intact = std::move(found);
    }
    for (std::size_t i = 0; i < segment.entries.size(); ++i) {
      stored.push_back({segment.sequence(i), intact[i], segment.entries[i].valid(),
                        i == 0 || !segment.metadata.sealed});
    }
  }
  const TruncationPoint cut = choose_truncation_point(stored, *in_log_);
  found_.loss.messages += cut.lost;
  found_.loss.redelivered += cut.redelivered;
  if (cut.kept == stored.size()) return {};
  const Sequence from = stored[cut.kept].sequence;
  std::size_t first = 0;
  for (std::size_t left = cut.kept; left >= segments[first].entries.size(); ++first) {
    left -= segments[first].entries.size();
  }
  return truncate_from(segments, first, from);
}

Status QueueSalvage::truncate_from(Segments& segments, std::size_t first, Sequence from) {
  for (std::size_t i = first; i < segments.size(); ++i) {
    SalvagedSegment& segment = segments[i];
    const std::uint32_t cut = segment.truncate_from(from);
    const bool all = segment.entries.empty();
    context_.report_step(
        data_path(segment.metadata.name()),
        fmt::format("moving its {}{} to {}; the unsettled ones will be replayed from the WAL",
                    all ? "" : "last ", counted(cut, "message"), context_.folder()),
        queue_name());
    SEGUE_RETURN_IF_ERROR(
        all ? move_aside(segment.metadata.name())
            : context_.keep_copy(data_path(segment.metadata.name()), segment.metadata.data_bytes));
  }
  std::erase_if(segments, [](const SalvagedSegment& segment) { return segment.entries.empty(); });
  return {};
}

Status QueueSalvage::write(const SalvagedSegment& segment) {
  const SegmentName name = segment.metadata.name();
  if (segment.write_index) {
    RepairLoss loss;
    std::string what = "does not match the .data file; rebuilding it";
    if (segment.uncertain > 0) {
      what += fmt::format("; {} with unknown settlement state will be redelivered",
                          counted(segment.uncertain, "message"));
      loss.uncounted = true;
    }
    if (segment.damaged > 0) {
      what += fmt::format("; the messages in {} of the .data file are lost",
                          counted(segment.damaged, "corrupt region"));
      loss.uncounted = true;
    }
    found_.loss += loss;
    context_.report_step(index_path(name), std::move(what), queue_name(), loss);
    SEGUE_RETURN_IF_ERROR(context_.keep_copy(index_path(name)));
  }
  if (segment.metadata.sealed && !segment.has_footer) {
    context_.report_step(data_path(name), "has a corrupt footer; rewriting the footer",
                         queue_name());
    SEGUE_RETURN_IF_ERROR(
        context_.keep_copy(data_path(name), segment.metadata.data_bytes - SegmentFooter::kSize));
  }
  return write_salvaged(context_.files(), id_, directory_, segment);
}

Status QueueSalvage::move_aside(SegmentName name) {
  SEGUE_RETURN_IF_ERROR(context_.move_aside(data_path(name)));
  return context_.move_aside(index_path(name));
}

Status QueueSalvage::move_unused_aside() {
  SEGUE_ASSIGN_OR_RETURN(names, list_if_exists(context_.files(), directory_));
  std::set<std::string> needed{"queue_stat"};
  for (const CheckpointSegment& segment : found_.segments) {
    needed.insert(segment_file_name(segment.name(), ".data"));
    needed.insert(segment_file_name(segment.name(), ".index"));
  }
  for (const std::string& name : names) {
    if (!needed.contains(name)) {
      SEGUE_RETURN_IF_ERROR(context_.move_aside(directory_ + "/" + name));
    }
  }
  return {};
}

std::string QueueSalvage::data_path(SegmentName name) const {
  return directory_ + "/" + segment_file_name(name, ".data");
}

std::string QueueSalvage::index_path(SegmentName name) const {
  return directory_ + "/" + segment_file_name(name, ".index");
}

std::string QueueSalvage::queue_name() const {
  return queue_name_of_directory(directory_.substr(directory_.rfind('/') + 1));
}

}  // namespace segue::storage
