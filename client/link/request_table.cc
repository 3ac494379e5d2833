#include "client/link/request_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <vector>

#include "client/wire/convert.h"

namespace segue::client {

namespace {

constexpr std::size_t kMaxRequestsInFlight = 1024;
// An upper bound on the size of the header that LinkWriter::send() adds to each frame.
constexpr std::size_t kLinkHeaderBytes = 32;

}  // namespace

void RequestTable::submit(Submission submission) {
  const std::uint64_t id = ++last_id_;
  submission.request.set_request_id(id);
  deadlines_.emplace(submission.deadline, id);
  waiting_.insert(waiting_.end(), id);
  requests_.emplace_hint(requests_.end(), id, Pending{std::move(submission), false});
}

void RequestTable::begin_session(const v1::HelloOk& limits) {
  max_frame_bytes_ = limits.max_frame_bytes();
}

void RequestTable::send_waiting(LinkWriter& writer) {
  std::vector<std::pair<Submission, std::size_t>> too_large;
  for (auto next = waiting_.begin(); next != waiting_.end() && writer.ok() &&
                                     requests_.size() - waiting_.size() < kMaxRequestsInFlight;) {
    const auto at = requests_.find(*next++);
    if (const Submission& waiting = at->second.submission;
        deferral_ == Deferral::kAll ? !waiting.this_session_only
                                    : deferral_ == Deferral::kGets && waiting.request.has_get())
      continue;
    waiting_.erase(at->first);
    v1::ClientFrame frame;
    *frame.mutable_request() = at->second.submission.request;
    const std::size_t bytes = frame.ByteSizeLong() + kLinkHeaderBytes;
    if (max_frame_bytes_ > 0 && bytes > max_frame_bytes_) {
      too_large.emplace_back(take(at), bytes);
      continue;
    }
    at->second.sent = true;
    writer.send(frame);
  }
  for (const auto& [submission, bytes] : too_large) {
    submission.done(Error{ErrorCode::kContentTooLarge,
                          {},
                          fmt::format("the request has {} bytes, but the router accepts at most {} "
                                      "(limits.max_frame_bytes)",
                                      bytes, max_frame_bytes_)},
                    {});
  }
}

RequestTable::Submission RequestTable::take(std::map<std::uint64_t, Pending>::iterator at) {
  Submission submission = std::move(at->second.submission);
  deadlines_.erase({submission.deadline, at->first});
  waiting_.erase(at->first);
  requests_.erase(at);
  return submission;
}

void RequestTable::on_reply(v1::Reply reply, const SharedBytes& bodies) {
  catalog_index_ = std::max(catalog_index_, reply.catalog_index());
  const auto at = requests_.find(reply.request_id());
  // Ignore late replies to requests that have timed out.
  if (at == requests_.end() || !at->second.sent) return;
  const Submission submission = take(at);
  if (reply.has_error()) {
    submission.done(from_wire(reply.error()), {});
  } else {
    submission.done(std::move(reply), bodies);
  }
}

void RequestTable::on_session_lost(const Error& reason) {
  std::vector<Submission> lost;
  for (auto at = requests_.begin(); at != requests_.end();) {
    const auto now = at++;
    auto& request = now->second;
    if (request.submission.this_session_only || (request.sent && !request.submission.repeatable)) {
      lost.push_back(take(now));
    } else if (request.sent) {
      request.sent = false;
      waiting_.insert(now->first);
    }
  }
  for (const Submission& submission : lost) {
    submission.done(Error{ErrorCode::kDisconnected, reason.entity,
                          "the connection was lost before the reply, so the request may or may not "
                          "have taken effect: " +
                              reason.text},
                    {});
  }
}

void RequestTable::expire(TimePoint now) {
  while (!deadlines_.empty() && deadlines_.begin()->first <= now) {
    const auto at = requests_.find(deadlines_.begin()->second);
    const bool sent = at->second.sent;
    const Submission submission = take(at);
    std::string text =
        sent ? "the router did not answer in time; the request may or may not have taken effect"
             : "the request could not be sent in time";
    if (!connection_error_.empty()) text += ": " + connection_error_;
    submission.done(Error{ErrorCode::kTimeout, {}, std::move(text)}, {});
  }
}

void RequestTable::fail_all(const Error& reason) {
  while (!requests_.empty()) take(requests_.begin()).done(reason, {});
}

std::optional<TimePoint> RequestTable::deadline() const {
  if (deadlines_.empty()) return std::nullopt;
  return deadlines_.begin()->first;
}

}  // namespace segue::client
