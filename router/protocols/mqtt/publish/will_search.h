#pragma once

#include <cstdint>
#include <deque>
#include <list>
#include <optional>
#include <string>

#include "router/protocols/mqtt/publish/record_reader.h"
#include "router/protocols/mqtt/publish/wills.h"

namespace segue::router::mqtt {

/// Searches the session records for delayed wills whose router is gone, and hands them to Wills. It
/// does that after this router's start, and whenever another router becomes unreachable. Several
/// routers may adopt a will, because the shards drop the duplicates. Not thread-safe.
class WillSearch {
 public:
  /// The references must outlive this object.
  WillSearch(Services& services, Wills& wills) : services_(services), wills_(wills) {}

  void on_tick();

 private:
  struct Cursor {
    std::string vhost;
    std::string after_key = {};
  };
  struct Read {
    Read(Services& services, const Cursor& from);

    std::string vhost;
    RecordReader reader;
  };

  void on_page(const std::string& vhost, RecordReader::Page& page);

  Services& services_;
  Wills& wills_;
  std::uint64_t disappearances_ = 0;  // of other routers, at the last tick
  TimePoint next_search_at_{};
  std::deque<Cursor> unread_;
  std::list<Read> reads_;
};

}  // namespace segue::router::mqtt
