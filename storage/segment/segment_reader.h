#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "common/protocol/message_batch.h"
#include "storage/segment/quarantine.h"
#include "storage/segment/segment_body_pool.h"
#include "storage/segment/segment_buffer.h"
#include "storage/segment/segment_context.h"
#include "storage/segment/segment_files.h"
#include "storage/segment/segment_format.h"
#include "storage/segment/segment_prefetcher.h"
#include "storage/segment/segment_table.h"

namespace segue::storage {

/// Messages as they were read: in order, those that were asked for.
struct ReadMessages {
  std::vector<MessageRun> runs;
  std::vector<Sequence> corrupt;
  std::vector<Sequence> not_set_aside;  // of `corrupt`
  bool index_rebuilt = false;         // its flags may be behind those in the table
};

/// Reads messages back. Background thread only.
class SegmentReader {
 public:
  SegmentReader(SegmentContext& context, SegmentFiles& files, Quarantine& quarantine)
      : context_(context), files_(files), quarantine_(quarantine) {}

  /// Reads what `load` names, about 1 MiB at a time, one MessageBatch each. A record that fails a
  /// check is left out, set aside under the queue's `name`, and reported. NOT_FOUND if the segment
  /// has been removed.
  Result<ReadMessages> read(QueueFiles& queue, const std::string& name, const SegmentLoad& load);

  /// What the files of a segment hold.
  struct Extent {
    SegmentName segment;
    std::uint32_t messages = 0;
    std::uint64_t records_end = 0;
  };
  /// Entries [first, first + count) of the segment's index, which is made anew from the data if it
  /// is damaged; `made_anew` is set then.
  Result<std::vector<IndexEntry>> entries(QueueFiles& queue, OpenSegment& files,
                                          const Extent& extent, std::uint32_t first,
                                          std::uint32_t count, bool& made_anew);
  Quarantine& quarantine() { return quarantine_; }

 private:
  struct Wanted {
    Sequence sequence;
    std::uint64_t offset = 0;  // of its record
    std::uint64_t end = 0;     // where the record ends at the latest
    std::uint32_t body_bytes = 0;
  };
  struct Found {
    Sequence sequence;
    std::string_view header;
    std::string_view body;
    std::int64_t arrived_ms = 0;
  };

  Result<std::vector<Wanted>> look_up(QueueFiles& queue, OpenSegment& files,
                                      const SegmentLoad& load, bool& made_anew);
  /// Where messages lie that were read, and the bytes.
  struct Piece {
    std::string_view place_of(const Wanted& message) const;

    std::uint64_t begin = 0;  // in the file
    SegmentBuffer bytes;
    bool ahead = false;  // read some time ago
  };

  /// The first of `wanted` that lie near each other: to be read at once.
  std::span<const Wanted> cut_piece(const SegmentPrefetcher::Segment& segment,
                                    std::span<const Wanted> wanted, std::uint64_t most_bytes) const;
  Status read_piece(const SegmentPrefetcher::Segment& segment, File& data,
                    std::span<const Wanted> wanted);
  Status read_now(File& data, std::span<const Wanted> wanted);
  /// Has the bytes [from, end) read meanwhile.
  void begin_ahead(const SegmentPrefetcher::Segment& segment, const OpenSegment& files,
                   std::uint64_t from, std::uint64_t end);
  /// Takes the messages out of what was read.
  Status take_piece(QueueFiles& queue, File& data, std::span<const Wanted> wanted, ReadMessages& to,
                    std::vector<QuarantineRecord>& damaged);
  std::optional<Found> check(QueueId queue, const Wanted& wanted, std::string_view bytes) const;
  void add_batch(const std::vector<Found>& found, ReadMessages& to);

  SegmentContext& context_;
  SegmentFiles& files_;
  Quarantine& quarantine_;
  Piece piece_;
  SegmentPrefetcher ahead_;
  // Where the last load ended: one that begins there is likely to be followed by another.
  SegmentPrefetcher::Segment last_segment_;
  std::uint64_t last_end_ = 0;
  SegmentBodyPool bodies_{context_.kept_read_bytes};
};

}  // namespace segue::storage
