#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <utility>

#include "client/link/link_writer.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "segue/result.h"
#include "segue/v1/client.pb.h"

namespace segue::client {

/// Tracks a connection's unsent and in-flight requests. Each completes exactly once, with a reply,
/// an error or a timeout. Used only on the I/O thread.
class RequestTable {
 public:
  using Done = std::function<void(Result<v1::Reply>, const SharedBytes& bodies)>;
  struct Submission {
    v1::Request request;  // submit() assigns the id
    /// Set for idempotent requests, which are resent after a reconnect.
    bool repeatable = true;
    TimePoint deadline;
    Done done;
    /// Fails the request when the session ends, even if it was never sent.
    bool this_session_only = false;
  };

  void submit(Submission submission);
  /// Applies the new session's frame size limit.
  void begin_session(const v1::HelloOk& limits);
  /// Sends waiting requests in order, up to an in-flight limit. Fails oversized requests with
  /// CONTENT_TOO_LARGE, because sending one would break every session it is retried in.
  void send_waiting(LinkWriter& writer);
  void on_reply(v1::Reply reply, const SharedBytes& bodies);
  /// Fails the requests that cannot be resent, and keeps the others for the next session.
  void on_session_lost(const Error& reason);
  void expire(TimePoint now);
  void fail_all(const Error& reason);

  bool idle() const { return requests_.empty(); }
  /// Returns true if any request is waiting to be sent.
  bool has_waiting() const { return !waiting_.empty(); }
  /// Returns true if a request that was sent has no reply yet.
  bool awaits_reply() const { return requests_.size() > waiting_.size(); }
  /// The requests that send_waiting() keeps, apart from those for this session only.
  enum class Deferral { kNone, kGets, kAll };
  void defer(Deferral deferral) { deferral_ = deferral; }
  std::optional<TimePoint> deadline() const;
  /// Sets the last connection error, which is appended to TIMEOUT messages.
  void set_connection_error(std::string text) { connection_error_ = std::move(text); }
  /// Returns the newest cluster metadata version seen in any reply. After a reconnect, the new
  /// router must catch up to this version before it accepts the session.
  std::uint64_t catalog_index() const { return catalog_index_; }

 private:
  struct Pending {
    Submission submission;
    bool sent = false;
  };
  /// Removes a request from the table and returns it.
  Submission take(std::map<std::uint64_t, Pending>::iterator at);

  std::map<std::uint64_t, Pending> requests_;
  std::set<std::pair<TimePoint, std::uint64_t>> deadlines_;
  std::set<std::uint64_t> waiting_;  // ids of the requests waiting to be sent
  std::uint64_t last_id_ = 0;
  std::uint64_t catalog_index_ = 0;
  std::uint64_t max_frame_bytes_ = 0;  // the router's frame size limit, or 0 if unknown
  std::string connection_error_;
  Deferral deferral_ = Deferral::kNone;
};

}  // namespace segue::client
