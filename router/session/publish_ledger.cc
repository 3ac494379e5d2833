#include "router/session/publish_ledger.h"

#include <fmt/format.h>

#include <algorithm>
#include <limits>

#include "common/proto_helpers/throttle.h"

namespace segue::router {

Status PublishLedger::admit(std::uint64_t first_seq, std::uint32_t count, std::uint64_t cost,
                            std::uint64_t batch_bytes) {
  if (first_seq < next_seq_) {
    return Status(Code::kFrameError,
                  fmt::format("publish: first_seq is {}, expected at least {}; sequence numbers "
                              "must increase within a session, so resend only in a new session",
                              first_seq, next_seq_));
  }
  if (first_seq > std::numeric_limits<std::uint64_t>::max() - count) {
    return Status(Code::kFrameError, "publish: first_seq is too large for the batch");
  }
  if (unconfirmed_ + count > options_.max_unconfirmed) {
    return Status(
        Code::kNoCredit,
        fmt::format(
            "publish: {} publishes would be unconfirmed; the limit is {} (HelloOk.max_unconfirmed)",
            unconfirmed_ + count, options_.max_unconfirmed));
  }
  if (cost > granted_bytes_ - published_bytes_) {
    return Status(Code::kNoCredit, fmt::format("publish: the batch costs {} bytes of credit, but "
                                               "only {} are left; wait for Confirm.granted_bytes",
                                               cost, granted_bytes_ - published_bytes_));
  }
  if (batch_bytes_ + batch_bytes > options_.max_batch_bytes) {
    return Status(Code::kResourceError,
                  fmt::format("publish: headers of unconfirmed messages would take {} bytes, over "
                              "the limit of {}; use smaller headers or fewer unconfirmed messages",
                              batch_bytes_ + batch_bytes, options_.max_batch_bytes));
  }
  next_seq_ = first_seq + count;
  published_ += count;
  unconfirmed_ += count;
  published_bytes_ += cost;
  recent_bytes_ += cost;
  return Status::ok();
}

bool PublishLedger::has_room(std::uint32_t count, std::uint64_t cost,
                             std::uint64_t batch_bytes) const {
  if (unconfirmed_ == 0) return true;
  const std::uint64_t credit = granted_bytes_ - published_bytes_;
  return unconfirmed_ + count <= options_.max_unconfirmed && cost <= credit &&
         batch_bytes_ + batch_bytes <= options_.max_batch_bytes &&
         options_.credit_bytes - credit < options_.window_bytes;
}

void PublishLedger::report_throttle(v1::ThrottleReason reason, TimePoint now,
                                    const std::string& node) {
  if (reason != v1::THROTTLE_NONE) report_throttle(make_throttle(reason, node), now);
}

void PublishLedger::report_throttle(const v1::Throttle& throttle, TimePoint now) {
  if (throttle.reason() < throttle_.reason() && now < throttled_until_) return;
  throttle_ = throttle;
  throttled_until_ = now + std::chrono::seconds(1);  // as long as RabbitMQ shows the state "flow"
}

v1::Throttle PublishLedger::throttle(TimePoint now) const {
  return now < throttled_until_ ? throttle_ : make_throttle(current_limit());
}

v1::ThrottleReason PublishLedger::current_limit() const {
  if (unconfirmed_ == 0) return v1::THROTTLE_NONE;
  if (queue_reason_ != v1::THROTTLE_NONE) return queue_reason_;
  const std::uint64_t used = options_.credit_bytes + published_bytes_ - granted_bytes_;
  if (options_.window_bytes != 0 && used >= options_.window_bytes) return window_reason_;
  // A client stops short of these limits when its next batch does not fit.
  const auto is_near = [](std::uint64_t value, std::uint64_t limit) {
    return value >= limit - limit / 4;
  };
  const bool is_full = is_near(used, options_.credit_bytes) ||
                       is_near(unconfirmed_, options_.max_unconfirmed) ||
                       is_near(batch_bytes_, options_.max_batch_bytes);
  return is_full ? v1::THROTTLE_UNCONFIRMED_LIMIT : v1::THROTTLE_NONE;
}

void PublishLedger::refund(std::uint64_t first_seq, std::uint64_t last_seq, std::uint64_t cost) {
  SEGUE_CHECK(last_seq - first_seq < unconfirmed_);
  unconfirmed_ -= last_seq - first_seq + 1;
  granted_bytes_ += cost;
  end_wait_if_idle();
  SEGUE_CHECK(granted_bytes_ <= options_.credit_bytes + published_bytes_);
}

void PublishLedger::append(std::vector<NumberRange>& ranges, std::uint64_t first,
                           std::uint64_t last) {
  if (!ranges.empty() && ranges.back().last + 1 == first) {
    ranges.back().last = last;
  } else {
    ranges.push_back({first, last});
  }
}

void PublishLedger::confirm(std::uint64_t first_seq, std::uint64_t last_seq, std::uint64_t cost,
                            v1::Durability durability) {
  refund(first_seq, last_seq, cost);
  // The first window is small if the router has many sessions, even if they all wait. So it doubles
  // with each round trip. A session that may block reads its window here, and needs no frame.
  if (has_first_window_ && may_block_ && options_.window_bytes != 0)
    options_.window_bytes = std::min(options_.window_bytes + cost, options_.credit_bytes);
  durability_ = std::max(durability_, durability);
  append(confirmed_, first_seq, last_seq);
}

void PublishLedger::confirm_unroutable(std::uint64_t seq, std::uint64_t cost) {
  refund(seq, seq, cost);
  append(confirmed_, seq, seq);
  append(unroutable_, seq, seq);
}

void PublishLedger::reject(std::uint64_t first_seq, std::uint64_t last_seq, std::uint64_t cost,
                           const v1::Error& error, const std::vector<std::string>& queues) {
  refund(first_seq, last_seq, cost);
  if (!rejected_.empty()) {
    v1::Rejected& previous = rejected_.back();
    if (previous.seqs().last() + 1 == first_seq && previous.error().code() == error.code() &&
        previous.error().entity() == error.entity() && previous.error().text() == error.text() &&
        std::equal(previous.queues().begin(), previous.queues().end(), queues.begin(),
                   queues.end())) {
      previous.mutable_seqs()->set_last(last_seq);
      return;
    }
  }
  v1::Rejected& rejected = rejected_.emplace_back();
  rejected.mutable_seqs()->set_first(first_seq);
  rejected.mutable_seqs()->set_last(last_seq);
  *rejected.mutable_error() = error;
  for (const std::string& queue : queues) rejected.add_queues(queue);
}

void PublishLedger::write(std::vector<NumberRange>& ranges,
                          google::protobuf::RepeatedPtrField<v1::Range>& to) {
  const auto by_first = [](const NumberRange& a, const NumberRange& b) {
    return a.first < b.first;
  };
  if (!std::is_sorted(ranges.begin(), ranges.end(), by_first)) {
    std::sort(ranges.begin(), ranges.end(), by_first);
  }
  v1::Range* last = nullptr;
  for (const NumberRange& range : ranges) {
    if (last != nullptr && last->last() + 1 == range.first) {
      last->set_last(range.last);
      continue;
    }
    last = to.Add();
    last->set_first(range.first);
    last->set_last(range.last);
  }
  ranges.clear();
}

void PublishLedger::take_results(v1::Confirm& confirm) {
  write(confirmed_, *confirm.mutable_confirmed());
  write(unroutable_, *confirm.mutable_unroutable());
  for (v1::Rejected& rejected : rejected_) *confirm.add_rejected() = std::move(rejected);
  rejected_.clear();
  confirm.set_granted_bytes(granted_bytes_);
  confirm.set_durability(durability_);
  durability_ = v1::DURABILITY_UNSPECIFIED;
}

}  // namespace segue::router
