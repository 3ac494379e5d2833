#include "storage/recovery/recovery_copies.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <utility>

#include "storage/segment/segment_format.h"

namespace segue::storage {

namespace {

/// A segment that compaction may have replaced with one or more new segments. `parts` lists the
/// sequence number ranges for which recovery has not found a replacement yet.
struct Source {
  NamedSegment named;
  std::vector<std::pair<Sequence, Sequence>> parts;

  explicit Source(NamedSegment segment)
      : named(segment), parts{{named.segment.first, named.segment.last}} {}

  bool is_source_of(const FoundCopy& copy) const {
    return named.segment.generation < copy.segment.generation &&
           std::any_of(
               parts.begin(), parts.end(),
               [&](const auto& part) {
                 return part.first <= copy.replaced_last && part.second >= copy.replaced_first;
               });
  }
  /// Records that the compacted segment `copy` replaces some or all of this segment.
  void subtract(const FoundCopy& copy) {
    std::vector<std::pair<Sequence, Sequence>> uncovered;
    for (const auto& [first, last] : parts) {
      if (first < copy.replaced_first) {
        uncovered.emplace_back(first, std::min(last, Sequence{copy.replaced_first.value - 1}));
      }
      if (last > copy.replaced_last) {
        uncovered.emplace_back(std::max(first, copy.replaced_last.next()), last);
      }
    }
    parts = std::move(uncovered);
    named.segment.valid -= std::min(named.segment.valid, copy.segment.valid);
  }
};

Status damaged(const std::string& path, const std::string& problem) {
  return Status(Code::kCorruption,
                fmt::format("{}: {}. The file is a compacted copy whose source segments may have "
                            "been deleted",
                            path, problem))
      .in_file(path);
}

/// Reads and validates the header and footer of a segment that compaction wrote.
Result<FoundCopy> read_copy(SegmentContext& context, QueueId queue, const std::string& path,
                            SegmentName name) {
  SEGUE_ASSIGN_OR_RETURN(data, context.files.open(path, OpenMode::kRead));
  SEGUE_ASSIGN_OR_RETURN(size, data->size());
  constexpr std::uint64_t kMinFileBytes = SegmentHeader::kSize + SegmentFooter::kSize;
  if (size < kMinFileBytes)
    return damaged(path, fmt::format("is truncated at offset {}", size)).at_offset(size);
  SEGUE_ASSIGN_OR_RETURN(head, read_bytes(*data, 0, SegmentHeader::kSize));
  const std::uint64_t end = size - SegmentFooter::kSize;
  SEGUE_ASSIGN_OR_RETURN(foot, read_bytes(*data, end, SegmentFooter::kSize));
  const auto header = SegmentHeader::decode(head);
  if (!header.is_ok())
    return damaged(path, header.status().message() + " at offset 0").at_offset(0);
  const auto footer = SegmentFooter::decode(foot);
  if (!footer.is_ok()) {
    return damaged(path, fmt::format("{} at offset {}", footer.status().message(), end))
        .at_offset(end);
  }
  if (header->queue != queue || header->first != name.first || footer->queue != queue ||
      footer->records_end != end || footer->first != name.first || footer->last < name.first ||
      header->replaced_last < footer->last || header->replaced_first != name.first) {
    return damaged(path, "the header at offset 0 does not match the file name or the footer")
        .at_offset(0);
  }
  FoundCopy copy;
  copy.segment = {name.first,       name.generation,  footer->last, size,
                  footer->messages, footer->messages, true};
  copy.replaced_first = header->replaced_first;
  copy.replaced_last = header->replaced_last;
  return copy;
}

}  // namespace

SegmentChoice choose_segments(std::vector<NamedSegment> named, std::vector<FoundCopy> copies) {
  SegmentChoice choice;
  std::sort(copies.begin(), copies.end(), [](const FoundCopy& one, const FoundCopy& other) {
    return std::pair(one.segment.generation, one.segment.first) <
           std::pair(other.segment.generation, other.segment.first);
  });
  std::vector<Source> sources(named.begin(), named.end());
  for (const FoundCopy& copy : copies) {
    const bool missing = std::any_of(sources.begin(), sources.end(), [&](const Source& source) {
      return source.is_source_of(copy) && !source.named.present;
    });
    if (!missing) {
      choice.discarded.push_back(copy.segment.name());
      continue;
    }
    std::erase_if(sources, [&](Source& source) {
      if (!source.is_source_of(copy)) return false;
      if (source.named.present) {
        choice.replaced.push_back(source.named.segment.name());
        return true;
      }
      source.subtract(copy);
      return source.parts.empty();
    });
    sources.emplace_back(NamedSegment{copy.segment, true});
  }
  for (const Source& source : sources) {
    const CheckpointSegment& segment = source.named.segment;
    if (source.named.present) {
      choice.segments.push_back(segment);
    } else if (segment.valid > 0) {
      choice.missing.push_back(segment);
    }
  }
  std::sort(choice.segments.begin(), choice.segments.end(),
            [](const CheckpointSegment& one, const CheckpointSegment& other) {
              return one.first < other.first;
            });
  return choice;
}

Result<std::vector<FoundCopy>> find_copies(SegmentContext& context, QueueId queue,
                                           const std::string& directory,
                                           const std::vector<std::string>& names,
                                           const std::vector<CheckpointSegment>& named) {
  std::vector<FoundCopy> copies;
  for (const std::string& file : names) {
    const auto name = segment_of_file_name(file, ".data");
    if (!name || name->generation == 0) continue;
    if (std::any_of(named.begin(), named.end(),
                    [&](const CheckpointSegment& segment) { return segment.name() == *name; })) {
      continue;
    }
    SEGUE_ASSIGN_OR_RETURN(copy,
                           read_copy(context, queue, fmt::format("{}/{}", directory, file), *name));
    copies.push_back(copy);
  }
  return copies;
}

Result<std::vector<std::string>> find_hiding_files(SegmentContext& context, QueueId queue,
                                                   const std::string& directory,
                                                   const std::vector<NamedSegment>& named,
                                                   const std::vector<FoundCopy>& copies) {
  std::vector<std::string> paths;
  for (const NamedSegment& segment : named) {
    const Source source(segment);
    const bool copied = std::any_of(copies.begin(), copies.end(), [&](const FoundCopy& copy) {
      return source.is_source_of(copy);
    });
    if (!segment.present || !copied) continue;
    const SegmentName name = segment.segment.name();
    std::string path = directory + "/" + segment_file_name(name, ".data");
    SEGUE_ASSIGN_OR_RETURN(another, names_another_segment(context.files, path, queue, name));
    if (another.has_value()) paths.push_back(std::move(path));
  }
  return paths;
}

Result<std::optional<HeaderName>> names_another_segment(FileSystem& files, const std::string& path,
                                                        QueueId queue, SegmentName name) {
  SEGUE_ASSIGN_OR_RETURN(bytes, read_start(files, path, SegmentHeader::kSize));
  const auto header = SegmentHeader::decode(bytes);
  const bool another = header.is_ok() && (header->queue != queue || header->first != name.first);
  return another ? std::optional(HeaderName{header->queue, header->first}) : std::nullopt;
}

Status hidden_copy_error(const std::string& path) {
  return Status(Code::kCorruption, fmt::format("{}: the header at offset 0 belongs to another "
                                               "segment, and the file hides a copy of the "
                                               "expected segment. Restore the correct file, or "
                                               "move this one out of the directory",
                                               path))
      .at_offset(0)
      .in_file(path);
}

}  // namespace segue::storage
