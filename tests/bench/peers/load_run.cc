#include "load_run.h"

#include <algorithm>
#include <thread>

#include "support.h"

namespace segue::bench::peers {
namespace {

/// The share of a run that is not counted, because connections and queues are still warming up.
constexpr double kWarmUpShare = 0.2;
/// The most messages, and the most bytes, that a sender buffers before it writes them.
constexpr std::uint64_t kBurstMessages = 256;
constexpr std::uint64_t kBurstBytes = 256 << 10;
/// Publishers pause when the consumer is this many windows behind. They would otherwise take the
/// CPU from the consumer of a broker that accepts messages faster than it delivers them.
constexpr std::uint64_t kMaxLeadWindows = 10;

/// Returns bytes that do not compress.
std::string random_body(std::size_t size) {
  std::string body(size, '\0');
  std::uint64_t state = 1;
  for (char& byte : body) {
    state = state * 6364136223846793005 + 1442695040888963407;
    byte = static_cast<char>(state >> 56);
  }
  return body;
}

}  // namespace

LoadRun::LoadRun(Broker& broker, const Workload& workload, Mode mode)
    : broker_(broker), workload_(workload), mode_(mode), body_(random_body(workload.size)) {}

Measurement LoadRun::measure() {
  std::vector<std::unique_ptr<Sender>> senders;
  if (mode_ == Mode::kConsume) {
    publish(*broker_.open_sender());
  } else {
    while (senders.size() < workload_.connections) senders.push_back(broker_.open_sender());
  }
  const auto receiver = mode_ == Mode::kPublish ? nullptr : broker_.open_receiver();

  // The threads wait for one another, because starting a thousand of them under load is slow.
  std::promise<void> start;
  const auto started = start.get_future().share();
  std::vector<std::jthread> threads;
  threads.reserve(senders.size() + 1);
  for (auto& sender : senders) {
    threads.emplace_back([this, started, own = std::move(sender)] {
      started.wait();
      publish(*own);
    });
  }
  if (receiver) {
    threads.emplace_back([this, started, &receiver] {
      started.wait();
      consume(*receiver);
    });
  }
  start_ = Clock::now();
  start.set_value();

  auto result = observe();
  stopping_ = true;
  threads.clear();
  std::sort(latencies_ms_.begin(), latencies_ms_.end());
  result.latencies_ms = std::move(latencies_ms_);
  return result;
}

Measurement LoadRun::observe() {
  const std::chrono::duration<double> length(workload_.seconds);
  Measurement result;
  auto begin = start_;
  std::uint64_t confirmed_before = mode_ == Mode::kConsume ? workload_.messages : 0;
  std::uint64_t consumed_before = 0;
  // A run with a message limit has no warm-up, because it could end during the warm-up.
  if (workload_.messages == 0) {
    std::this_thread::sleep_until(start_ + length * kWarmUpShare);
    begin = Clock::now();
    confirmed_before = confirmed_;
    consumed_before = consumed_;
  }
  limit_reached_.get_future().wait_until(start_ + length);
  result.confirmed = confirmed_ - confirmed_before;
  result.consumed = consumed_ - consumed_before;
  result.seconds = std::chrono::duration<double>(Clock::now() - begin).count();

  const auto messages = mode_ == Mode::kPublish ? result.confirmed
                        : mode_ != Mode::kPublishAndConsume
                            ? result.consumed
                            : std::min(result.confirmed, result.consumed);
  if (messages == 0) fail("no message was completed in the measured time");
  result.rate = static_cast<double>(messages) / result.seconds;
  return result;
}

LoadRun::Clock::time_point LoadRun::scheduled_time(MessageNumber number) const {
  return start_ + std::chrono::nanoseconds(number * 1'000'000'000 / workload_.rate);
}

std::uint64_t LoadRun::allowance(std::uint64_t sent, std::uint64_t unconfirmed) const {
  const auto burst = std::clamp<std::uint64_t>(kBurstBytes / workload_.size, 1, kBurstMessages);
  const auto room = std::min(burst, workload_.window - unconfirmed);
  if (workload_.rate > 0) return room > 0 && scheduled_time(sent) <= Clock::now() ? 1 : 0;
  if (workload_.messages > 0) return std::min(room, workload_.messages - sent);
  const auto max_lead = kMaxLeadWindows * workload_.window * workload_.connections;
  return mode_ == Mode::kPublishAndConsume && confirmed_ > consumed_ + max_lead ? 0 : room;
}

void LoadRun::publish(Sender& sender) {
  using std::chrono::microseconds;
  // A workload with a fixed rate sends its entire schedule, so that a stall omits no slow message.
  const auto scheduled =
      static_cast<std::uint64_t>(static_cast<double>(workload_.rate) * workload_.seconds);
  std::uint64_t sent = 0;
  std::uint64_t unconfirmed = 0;
  const auto has_more = [&] {
    if (workload_.rate > 0) return sent < scheduled;
    return !stopping_ && (workload_.messages == 0 || sent < workload_.messages);
  };

  std::vector<MessageNumber> confirms;
  while (has_more() || unconfirmed > 0) {
    for (auto count = has_more() ? allowance(sent, unconfirmed) : 0; count > 0; --count) {
      sender.publish(sent % workload_.queues, sent, body_);
      ++sent;
      ++unconfirmed;
    }
    sender.flush();

    microseconds wait{0};
    if (unconfirmed == workload_.window || (unconfirmed > 0 && !has_more())) {
      wait = std::chrono::seconds(1);
    } else if (workload_.rate > 0) {
      wait = std::max(wait, std::chrono::ceil<microseconds>(scheduled_time(sent) - Clock::now()));
    } else if (allowance(sent, unconfirmed) == 0) {
      wait = std::chrono::milliseconds(1);
    }
    confirms.clear();
    sender.poll(wait, confirms);
    unconfirmed -= confirms.size();
    confirmed_ += confirms.size();

    if (workload_.rate == 0) continue;
    const auto now = Clock::now();
    for (const auto number : confirms) {
      const std::chrono::duration<double, std::milli> latency = now - scheduled_time(number);
      latencies_ms_.push_back(latency.count());
    }
  }
  if (mode_ == Mode::kPublish && workload_.messages > 0) limit_reached_.set_value();
}

void LoadRun::consume(Receiver& receiver) {
  while (!stopping_) {
    consumed_ += receiver.receive();
    if (workload_.messages == 0 || consumed_ < workload_.messages) continue;
    limit_reached_.set_value();
    return;
  }
}

}  // namespace segue::bench::peers
