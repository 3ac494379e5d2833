#include "cli/shovel/shovel.h"

#include <fmt/format.h>
#include <poll.h>

#include <algorithm>
#include <array>
#include <utility>

#include "common/base/check.h"
#include "common/base/utf8.h"

namespace segue::cli {

namespace {

constexpr Duration kShovelTick = std::chrono::seconds(1);
constexpr int kPollMilliseconds = 25;
constexpr AmqpLink::Channel kFirstQueueChannel = PrivateExchanges::kChannel + 1;
// Counting thousands of empty queues every second would keep the source busy.
constexpr Duration kIdleIntervalPerQueue = std::chrono::milliseconds(10);
// The source is not read while the messages in memory exceed this size.
constexpr std::size_t kMaxBufferedBytes = 256 << 20;
// Sending starts after this many deliveries, so that both brokers work at the same time.
constexpr int kEventsPerPoll = 256;
// A shovel that runs once gives up after this long without progress.
constexpr Duration kGiveUpAfter = std::chrono::minutes(1);
// A shovel gives up after this many internal errors of the source, each within kGiveUpAfter of the
// last.
constexpr int kMaxSourceFaults = 3;
// A stopping shovel waits this long for a confirm. Unconfirmed messages stay at the source.
constexpr Duration kStopTimeout = std::chrono::seconds(10);

}  // namespace

Shovel::Shovel(Options options)
    : options_(std::move(options)),
      output_(
          [this](ShovelOutput::Message message, ShovelOutput::Outcome outcome,
                 const std::string& reason) {
            progress_at_ = clock_.now();
            SourceQueue& queue = *queue_of(message.channel);
            queue.on_outcome(std::move(message), outcome, reason);
          },
          options_.log),
      progress_at_(clock_.now()) {
  set_routes(options_.routes);
  apply_routes();
  publish_report(/*finished=*/false);
  thread_ = std::jthread([this](const std::stop_token& stop) { run(stop); });
}

void Shovel::set_routes(std::vector<ShovelRoute> routes) {
  SEGUE_CHECK(routes.size() <= kMaxRoutes);
  const std::lock_guard lock(mutex_);
  new_routes_ = std::move(routes);
}

void Shovel::apply_routes() {
  std::map<std::string, ShovelRoute> routes;
  {
    const std::lock_guard lock(mutex_);
    if (!new_routes_) return;
    for (ShovelRoute& route : *new_routes_) routes[route.queue] = route;
    new_routes_.reset();
  }
  for (SourceQueue& queue : queues_) {
    auto kept = routes.extract(queue.progress().queue);
    if (kept) {
      queue.set_route(std::move(kept.mapped()));
    } else {
      queue.retire();
    }
  }
  for (auto& [name, route] : routes) {
    const auto unused = std::ranges::find_if(queues_, &SourceQueue::is_reusable);
    if (unused != queues_.end()) {
      moved_by_replaced_ += unused->progress().moved;
      unused->set_route(std::move(route));
    } else if (queues_.size() < 2 * kMaxRoutes) {  // otherwise it waits for the next call
      const auto channel = static_cast<AmqpLink::Channel>(kFirstQueueChannel + queues_.size());
      SourceQueue& queue = queues_.emplace_back(std::move(route), channel, output_);
      queue.destination().set_link(destination_.link.get());
      queue.set_link(source_.link.get());
    }
  }
}

SourceQueue* Shovel::queue_of(AmqpLink::Channel channel) {
  const std::size_t position = static_cast<std::size_t>(channel) - kFirstQueueChannel;
  return position < queues_.size() ? &queues_[position] : nullptr;
}

void Shovel::set_destination(AmqpLink* link) {
  output_.set_link(link);
  for (SourceQueue& queue : queues_) queue.destination().set_link(link);
}

Shovel::Report Shovel::report() const {
  const std::lock_guard lock(mutex_);
  return report_;
}

void Shovel::run(const std::stop_token& stop) {
  for (TimePoint next_tick; failure_ && !stop.stop_requested(); poll()) {
    if (options_.once && std::ranges::all_of(queues_, &SourceQueue::is_drained)) break;
    apply_routes();
    if (clock_.now() < next_tick) continue;
    on_tick();
    next_tick = clock_.now() + kShovelTick;
  }
  if (!failure_ && !options_.once) options_.log("giving up: " + failure_.message());
  is_interrupted_ = stop.stop_requested();
  for (SourceQueue& queue : queues_) queue.stop();
  progress_at_ = clock_.now();
  while (!std::ranges::all_of(queues_, &SourceQueue::is_stopped) && destination_.link != nullptr &&
         clock_.now() - progress_at_ < kStopTimeout) {
    poll();
    for (SourceQueue& queue : queues_) queue.stop();
  }
  // An interrupt can arrive before the first attempt to connect. Nothing was moved then.
  const bool never_started = !source_.has_connected && connection_failures_ == 0;
  const bool is_complete =
      never_started ||
      (source_.link != nullptr && std::ranges::all_of(queues_, &SourceQueue::is_stopped));
  if (failure_ && !is_complete)
    failure_ = Status(Code::kIoError, "a broker did not answer, so the counts are incomplete");
  for (Peer* peer : {&source_, &destination_}) {
    if (peer->link != nullptr) peer->link->close();
  }
  publish_report(/*finished=*/true);
}

void Shovel::poll() {
  bool has_work = false;
  const TimePoint now = clock_.now();
  if (source_.link != nullptr && has_room()) {
    int events = 0;
    for (; events < kEventsPerPoll && output_.bytes() < kMaxBufferedBytes; ++events) {
      std::optional<AmqpLink::Event> event = source_.link->next_event();
      if (!event) break;
      if (SourceQueue* queue = queue_of(event->channel)) queue->on_event(*event, now);
    }
    has_work = events > 0;
  }
  if (destination_.link != nullptr) {
    while (const auto event = destination_.link->next_event()) {
      SourceQueue* const queue = queue_of(event->channel);
      if (queue != nullptr) {
        queue->destination().on_event(*event);
      } else {
        output_.on_event(*event, now);
      }
    }
    // An interrupt does not wait for the rate limit, which could take minutes.
    has_work |= output_.send(is_interrupted_ ? nullptr : options_.rate.get(), now);
  }
  for (SourceQueue& queue : queues_) queue.flush(now);
  if (is_lost(destination_)) set_destination(nullptr);
  if (source_.link != nullptr && source_.link->status().code() == Code::kInternalError)
    on_source_fault(now);
  if (is_lost(source_)) {
    for (SourceQueue& queue : queues_) queue.set_link(nullptr);
  }
  if (has_work) return;
  const auto readable = [](const AmqpLink* link) {
    return pollfd{link == nullptr ? -1 : link->descriptor(), POLLIN, 0};
  };
  std::array sockets = {readable(has_room() ? source_.link.get() : nullptr),
                        readable(destination_.link.get())};
  ::poll(sockets.data(), sockets.size(), kPollMilliseconds);
}

void Shovel::on_source_fault(TimePoint now) {
  if (now - std::exchange(source_fault_at_, now) > kGiveUpAfter) source_faults_ = 0;
  // RabbitMQ fails like this on a message that it cannot convert. Each attempt counts as a delivery
  // of all messages in transit, so a quorum queue would eventually discard them.
  if (++source_faults_ < kMaxSourceFaults) return;
  failure_ =
      Status(Code::kIoError,
             "the source keeps closing the connection with an internal error; check its log for a "
             "message that it cannot deliver over AMQP 0-9-1, and remove that message");
}

bool Shovel::has_room() const {
  std::size_t bytes = output_.bytes();
  for (const SourceQueue& queue : queues_) bytes += queue.refused_bytes();
  return bytes < kMaxBufferedBytes;
}

void Shovel::on_tick() {
  if (connect(destination_)) set_destination(destination_.link.get());
  // Taking messages without a destination would only use up their delivery limit.
  if (destination_.link != nullptr && connect(source_)) {
    for (SourceQueue& queue : queues_) queue.set_link(source_.link.get());
  }
  const TimePoint now = clock_.now();
  // The refused messages of one queue must not stop the others.
  const bool is_short_of_memory = !has_room() && output_.bytes() < kMaxBufferedBytes / 2;
  for (SourceQueue& queue : queues_) {
    if (is_short_of_memory) queue.free_refused();
    queue.on_tick(now, /*retries=*/!options_.once, kIdleIntervalPerQueue * queues_.size());
  }
  if (options_.once && failure_ && now - progress_at_ > kGiveUpAfter) {
    failure_ =
        Status(Code::kTimeout, "no message has been confirmed for a minute; check both brokers");
  }
  publish_report(/*finished=*/false);
}

bool Shovel::connect(Peer& peer) {
  if (peer.link != nullptr) return false;
  // Writing to the destination can block, during which the source would miss heartbeats.
  auto link = AmqpLink::open(peer.url, options_.name, /*publishes=*/&peer == &destination_);
  if (!link) {
    const Status& error = link.status();
    const bool is_refused = error.code() == Code::kAccessRefused && !options_.retries_login;
    if (!peer.has_connected && (options_.once || is_refused)) {
      failure_ = Status(error.code(), fmt::format("the {} {}: {}", peer.role, peer.url.authority(),
                                                  error.message()));
    } else {
      log_problem(peer, error);
    }
    return false;
  }
  if (!std::exchange(peer.problem, "").empty())
    options_.log(fmt::format("connected to the {} {}", peer.role, peer.url.authority()));
  peer.link = std::move(*link);
  peer.has_connected = true;
  return true;
}

bool Shovel::is_lost(Peer& peer) {
  if (peer.link == nullptr || peer.link->status()) return false;
  log_problem(peer, peer.link->status());
  peer.link.reset();
  return true;
}

void Shovel::log_problem(Peer& peer, const Status& problem) {
  ++connection_failures_;
  if (std::exchange(peer.problem, problem.message()) == problem.message()) return;
  options_.log(
      fmt::format("the {} {}: {}; reconnecting", peer.role, peer.url.authority(), peer.problem));
}

void Shovel::publish_report(bool finished) {
  Report next{{},
              source_.link != nullptr,
              destination_.link != nullptr,
              connection_failures_,
              failure_,
              finished,
              moved_by_replaced_};
  for (const SourceQueue& queue : queues_) {
    const ShovelProgress& progress = queue.progress();
    next.moved += progress.moved;
    if (queue.is_retired()) {
      logged_problems_.erase(progress.queue);
      continue;
    }
    next.queues.push_back(progress);
    if (queue.takes_messages()) next.waiting += progress.ready.value_or(0);
    if (std::exchange(logged_problems_[progress.queue], progress.problem) == progress.problem)
      continue;
    options_.log(fmt::format("queue {} of virtual host {}: {}", in_quotes(progress.queue),
                             in_quotes(options_.source.path),
                             progress.problem.empty()
                                 ? "messages are moving again"
                                 : "messages are not moved: " + progress.problem));
  }
  const std::lock_guard lock(mutex_);
  report_ = std::move(next);
}

}  // namespace segue::cli
