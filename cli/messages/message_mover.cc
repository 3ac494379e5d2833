#include "cli/messages/message_mover.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "cli/connection/listings.h"
#include "cli/messages/browse_reader.h"
#include "cli/messages/drained.h"
#include "cli/terminal/table_output.h"
#include "client/wire/convert.h"
#include "client/wire/header_writer.h"

namespace segue::cli {

namespace {

using std::chrono::milliseconds;
using std::chrono::steady_clock;

constexpr std::uint64_t kMoveWindow = 2000;
constexpr milliseconds kSlice{100};

std::string queue_full_message(const std::string& destination) {
  return destination + " is full and would drop its oldest messages (x-max-length)";
}

std::optional<client::MessageHeader> header_for(const RedrivePlan& plan,
                                                const client::MessageHeader& header) {
  v1::MessageHeader wire;
  if (!client::to_wire(header, &wire)) return std::nullopt;
  const std::optional<v1::MessageHeader> to = redriven(plan, wire);
  if (!to) return std::nullopt;
  return client::from_wire(*to);
}

// Returns a display name such as "queue 'a'" or "exchange 'b'".
std::string destination_name(const client::MessageHeader& header) {
  if (header.exchange.empty()) return fmt::format("queue '{}'", printable(header.routing_key));
  return fmt::format("exchange '{}'", printable(header.exchange));
}

}  // namespace

MessageMover::MessageMover(Console& console, client::Connection& connection, const Options& options)
    : console_(console), connection_(connection), options_(options) {}

client::Status MessageMover::run() {
  const auto status = describe_queue(connection_, options_.source);
  if (!status) return status.error();
  if (!status->available()) {
    return client::Error{client::ErrorCode::kShardUnavailable, options_.source,
                         fmt::format("its node {} is down", status->node())};
  }
  if (status->has_stream() && !options_.copy) {
    return client::Error{client::ErrorCode::kPreconditionFailed, options_.source,
                         "it is a stream, which keeps its messages; use --copy"};
  }
  began_ = steady_clock::now();
  limit_ = status->ready();
  delayed_ = status->delayed();
  if (options_.copy || options_.dry_run) {
    if (options_.copy) limit_ += status->unacked();
    return copy();
  }
  const auto single = status->arguments().find("x-single-active-consumer");
  if (single != status->arguments().end() && single->second.bool_value() &&
      status->consumers() > 0) {
    return client::Error{client::ErrorCode::kPreconditionFailed, options_.source,
                         "it has a single active consumer, which would get the messages: stop it "
                         "first, or use --copy"};
  }
  return move();
}

client::Status MessageMover::move() {
  if (limit_ == 0) return {};
  client::ConsumerOptions wanted;
  prefetch_ = options_.rate > 0 ? std::min(kMoveWindow, options_.rate) : kMoveWindow;
  prefetch_ = std::min({prefetch_, limit_, std::max<std::uint64_t>(options_.max, 1)});
  wanted.prefetch = static_cast<std::uint32_t>(prefetch_);
  // Skipped messages stay unacknowledged until the move ends. Override the queue's consumer
  // timeout, so that the broker does not requeue them earlier.
  constexpr std::int64_t kTenYearsMs = 315'360'000'000;
  wanted.arguments["x-consumer-timeout"] = kTenYearsMs;
  auto consumer = connection_.subscribe(options_.source, wanted);
  if (!consumer) return consumer.error();
  client::Status status;
  bool drained = false;
  while (!console_.stop_requested() && scanned_ < limit_ && matches_more() && !drained && status) {
    status = wait_for_next(*consumer, drained);
  }
  // Unsubscribe before requeuing the skipped messages in `held_`, or this consumer would receive
  // them again.
  consumer->close();
  while (in_flight_ > 0 && !console_.stop_again()) settle_outcomes(kSlice);
  take_acks(true);
  held_.release();
  return status;
}

client::Status MessageMover::wait_for_next(client::Consumer& consumer, bool& drained) {
  settle_outcomes(milliseconds(0));
  take_acks(false);
  show_progress();
  const std::uint64_t allowed = allowed_now();
  if (in_flight_ >= kMoveWindow || allowed == 0) {
    settle_outcomes(in_flight_ > 0 ? milliseconds(10) : milliseconds(0));
    if (allowed == 0) console_.wait_readable(-1, 10);
    return {};
  }
  const std::uint64_t want =
      std::min({allowed, limit_ - scanned_, options_.max - counts_.matched, kMoveWindow});
  // Do not block in next_batch() while publishes are unconfirmed. The broker may be waiting for our
  // acks, which are sent only after the confirms, and a confirm does not wake next_batch().
  // settle_outcomes() below waits for the confirms instead.
  auto batch = consumer.next_batch(static_cast<std::size_t>(want),
                                   in_flight_ > 0 ? milliseconds(0) : kSlice);
  if (batch) {
    take(*batch, consumer);
    return {};
  }
  if (batch.error().code != client::ErrorCode::kTimeout) return batch.error();
  if (in_flight_ > 0) {
    settle_outcomes(milliseconds(10));
    return {};
  }
  // No delivery arrived. Check whether the source is empty, because other consumers may have taken
  // the remaining messages.
  drained = is_drained(connection_, consumer, options_.source);
  return {};
}

void MessageMover::take(const client::Deliveries& deliveries, client::Consumer& consumer) {
  if (deliveries[0].tag() <= last_tag_) {
    // The delivery tags have restarted, so the client has reconnected. All unacknowledged messages
    // will be redelivered, so rewind the counters to avoid counting them twice.
    take_acks(true);
    counts_.repeated += std::exchange(counts_.unsure, 0) + in_flight_;
    scanned_ = counts_.moved - std::min(counts_.moved, counts_.repeated);
    counts_.matched = scanned_;
    counts_.unroutable = counts_.refused = counts_.without_origin = 0;
  }
  last_tag_ = deliveries[deliveries.size() - 1].tag();
  auto batch = std::make_shared<Batch>();
  batch->deliveries = deliveries;
  batch->dispositions.resize(deliveries.size(), Disposition::kOpen);
  batch->open = deliveries.size();
  for (std::size_t i = 0; i < deliveries.size(); ++i) {
    const client::Delivery delivery = deliveries[i];
    ++scanned_;
    ++counts_.scanned;
    if (!matches_more() || !options_.filter.matches(delivery.exchange(), delivery.routing_key(),
                                                    delivery.properties())) {
      batch->dispositions[i] = Disposition::kLeft;
      --batch->open;
      continue;
    }
    ++counts_.matched;
    send(batch, i,
         {std::string(delivery.exchange()), std::string(delivery.routing_key()), false,
          delivery.properties()},
         delivery.body());
  }
  if (batch->open == 0) finish(*batch);
  // The skipped messages in `held_` stay unacknowledged and count against the prefetch limit, so
  // raise the limit to keep deliveries flowing.
  if (held_.size() + kMoveWindow / 2 > prefetch_ && scanned_ < limit_) {
    prefetch_ = std::min<std::uint64_t>(held_.size() * 2 + kMoveWindow, UINT32_MAX);
    (void)consumer.set_prefetch(static_cast<std::uint32_t>(prefetch_));
  }
}

void MessageMover::send(const std::shared_ptr<Batch>& batch, std::size_t index,
                        const client::MessageHeader& header, std::string_view body) {
  auto to = header_for(options_.plan, header);
  if (!to) {
    ++counts_.without_origin;
    batch->dispositions[index] = Disposition::kLeft;
    --batch->open;
    return;
  }
  const std::string destination = destination_name(*to);
  if (!reserve_capacity(*to, body.size())) {
    ++counts_.refused;
    if (counts_.reason.empty()) counts_.reason = queue_full_message(destination);
    batch->dispositions[index] = Disposition::kLeft;
    --batch->open;
    return;
  }
  const client::Status sent =
      publish({*std::move(to), std::string(body)}, batch, index, destination);
  if (sent) return;
  batch->dispositions[index] = Disposition::kLeft;
  --batch->open;
  if (sent.error().code == client::ErrorCode::kClosed) {
    --counts_.matched;  // the publish was interrupted, so the message is not counted
    return;
  }
  ++counts_.refused;
  if (counts_.reason.empty()) counts_.reason = sent.error().to_string();
}

bool MessageMover::reserve_capacity(const client::MessageHeader& to, std::uint64_t body_bytes) {
  if (!to.exchange.empty()) return true;
  const auto [at, is_new] = capacities_.try_emplace(to.routing_key);
  Capacity& capacity = at->second;
  const auto is_full = [&] { return capacity.messages == 0 || capacity.bytes < body_bytes; };
  // Query a full queue again periodically, since its consumers free capacity.
  if (is_new || (is_full() && !options_.dry_run && steady_clock::now() >= capacity.seen + kSlice)) {
    capacity = query_capacity(to.routing_key);
  }
  if (is_full()) return false;
  if (capacity.messages != UINT64_MAX) --capacity.messages;
  if (capacity.bytes != UINT64_MAX) capacity.bytes -= body_bytes;
  return true;
}

MessageMover::Capacity MessageMover::query_capacity(const std::string& queue) {
  Capacity capacity;
  capacity.seen = steady_clock::now();
  const auto status = describe_queue(connection_, queue);
  // If the queue's status is unavailable, assume unlimited capacity and let the publish report any
  // error.
  if (!status || !status->available()) return capacity;
  const auto remaining = [](const std::int64_t limit, std::uint64_t used) {
    return static_cast<std::uint64_t>(limit) - std::min(static_cast<std::uint64_t>(limit), used);
  };
  for (const v1::EffectiveSetting& setting : status->effective()) {
    const v1::FieldValue& value = setting.value();
    if (setting.name() == "x-overflow" && value.string_value() != "drop-head") return {};
    if (!value.has_int_value()) continue;
    if (setting.name() == "x-max-length")
      capacity.messages = remaining(value.int_value(), status->ready() + in_flight_);
    if (setting.name() == "x-max-length-bytes")
      capacity.bytes = remaining(value.int_value(), status->bytes());
  }
  return capacity;
}

client::Status MessageMover::publish(const client::Message& message,
                                     const std::shared_ptr<Batch>& batch, std::size_t index,
                                     const std::string& destination) {
  for (;;) {
    const auto seq = connection_.publisher().publish(
        message, [mailbox = mailbox_, batch, index, destination](const auto& result) {
          const std::lock_guard lock(mailbox->mutex);
          mailbox->outcomes.push_back({batch, index, destination, result});
          mailbox->not_empty.notify_one();
        });
    if (seq) {
      ++in_flight_;
      return {};
    }
    if (seq.error().code != client::ErrorCode::kWindowFull) return seq.error();
    if (console_.stop_requested()) {
      return client::Error{client::ErrorCode::kClosed, {}, "interrupted"};
    }
    settle_outcomes(milliseconds(0));
  }
}

void MessageMover::settle_outcomes(milliseconds wait) {
  std::vector<Outcome> outcomes;
  {
    std::unique_lock lock(mailbox_->mutex);
    if (wait.count() > 0) {
      mailbox_->not_empty.wait_for(lock, wait, [&] { return !mailbox_->outcomes.empty(); });
    }
    outcomes.swap(mailbox_->outcomes);
  }
  for (const Outcome& outcome : outcomes) note_outcome(outcome);
  show_progress();
}

void MessageMover::note_outcome(const Outcome& outcome) {
  --in_flight_;
  const bool moved = outcome.result && !outcome.result->unroutable;
  if (moved) {
    ++counts_.moved;
    ++counts_.destinations[outcome.destination];
  } else if (outcome.result || outcome.result.error().code == client::ErrorCode::kNoRoute) {
    ++counts_.unroutable;
  } else {
    ++counts_.refused;
    if (counts_.reason.empty()) counts_.reason = outcome.result.error().to_string();
  }
  outcome.batch->dispositions[outcome.index] = moved ? Disposition::kMoved : Disposition::kLeft;
  if (--outcome.batch->open == 0) finish(*outcome.batch);
}

void MessageMover::finish(const Batch& batch) {
  if (batch.deliveries.empty()) return;
  const auto moved = static_cast<std::uint64_t>(
      std::count(batch.dispositions.begin(), batch.dispositions.end(), Disposition::kMoved));
  if (moved == batch.dispositions.size()) {
    acks_.emplace_back(moved, batch.deliveries.ack_confirmed());
    return;
  }
  for (std::size_t i = 0; i < batch.dispositions.size(); ++i) {
    const client::Delivery delivery = batch.deliveries[i];
    if (batch.dispositions[i] == Disposition::kMoved) {
      acks_.emplace_back(1, delivery.ack_confirmed());
    } else {
      held_.add(delivery);
    }
  }
}

void MessageMover::take_acks(bool all) {
  while (!acks_.empty() && (all || acks_.front().second.wait_for(std::chrono::seconds(0)) ==
                                       std::future_status::ready)) {
    if (!acks_.front().second.get()) counts_.unsure += acks_.front().first;
    acks_.pop_front();
  }
}

client::Status MessageMover::copy() {
  BrowseReader reader(connection_.admin(), options_.source, 0);
  client::Status status;
  while (counts_.scanned < limit_ && matches_more() && !console_.stop_requested()) {
    const auto page = reader.next();
    if (!page) status = page.error();
    if (!page || page->empty()) break;
    auto batch = std::make_shared<Batch>();
    batch->dispositions.resize(page->size(), Disposition::kOpen);
    // Copied messages are not consumed, so finish() must not acknowledge them. The extra 1 keeps
    // `open` above zero, so that finish() is never called.
    batch->open = page->size() + 1;
    for (std::size_t i = 0; i < page->size(); ++i) {
      const client::Message& message = (*page)[i].message;
      if (counts_.scanned == limit_ || !matches_more() || console_.stop_requested()) break;
      ++counts_.scanned;
      if (!options_.filter.matches(message.header)) continue;
      while (!options_.dry_run && (in_flight_ >= kMoveWindow || allowed_now() == 0) &&
             !console_.stop_requested()) {
        settle_outcomes(milliseconds(in_flight_ > 0 ? 10 : 0));
        if (allowed_now() == 0) console_.wait_readable(-1, 10);
      }
      ++counts_.matched;
      if (!options_.dry_run) {
        send(batch, i, message.header, message.body);
      } else if (const auto to = header_for(options_.plan, message.header);
                 to && !reserve_capacity(*to, message.body.size())) {
        ++counts_.refused;
        if (counts_.reason.empty()) counts_.reason = queue_full_message(destination_name(*to));
      } else if (to) {
        ++counts_.moved;
        ++counts_.destinations[destination_name(*to)];
      } else {
        ++counts_.without_origin;
      }
    }
    show_progress();
  }
  counts_.unreadable = reader.corrupt();
  while (in_flight_ > 0 && !console_.stop_again()) settle_outcomes(kSlice);
  return status;
}

// Returns how many messages may be sent now without exceeding the rate limit.
std::uint64_t MessageMover::allowed_now() {
  if (options_.rate == 0) return UINT64_MAX;
  const std::chrono::duration<double> passed = steady_clock::now() - began_;
  const auto due =
      static_cast<std::uint64_t>(passed.count() * static_cast<double>(options_.rate)) + 1;
  const std::uint64_t sent = counts_.moved + in_flight_;
  return due > sent ? due - sent : 0;
}

void MessageMover::show_progress() {
  if (!console_.error_is_terminal()) return;
  console_.progress(fmt::format("{}{}{} of {} scanned", grouped(counts_.moved),
                                options_.copy ? " copied, " : " moved, ", grouped(counts_.scanned),
                                counted(limit_, "message")));
}

}  // namespace segue::cli
