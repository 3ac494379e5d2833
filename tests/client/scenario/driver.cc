// Drives the C++ client for ../python/test_scenarios.py, which describes the commands.

#include <malloc.h>
#include <poll.h>
#include <segue/client.h>
#include <sys/wait.h>
#include <unistd.h>

#include <iostream>
#include <iterator>
#include <mutex>
#include <sstream>
#include <thread>

namespace {

using namespace segue::client;
using namespace std::chrono_literals;
using std::chrono::milliseconds;
using Words = std::vector<std::string>;

template <typename T>
T take(Result<T> result) {
  if (!result) throw result.error();
  if constexpr (!std::is_void_v<T>) return std::move(result).value();
}

/// Converts the argument at `index` from seconds. A missing argument or "inf" means for ever.
milliseconds timeout(const Words& words, std::size_t index) {
  if (index >= words.size() || words[index] == "inf") return milliseconds::max();
  return milliseconds(static_cast<int>(1000 * std::stod(words[index])));
}

class Driver {
 public:
  std::string run(const Words& words) {
    try {
      return execute(words);
    } catch (const Error& error) {
      return std::string(error.name());
    }
  }

 private:
  std::string execute(const Words& words) {
    const std::string& command = words.at(0);
    if (command == "connect") {
      connect(words.at(1), words.at(2) == "shuffled");
    } else if (command == "close") {
      take(connection_->close(milliseconds::max()));
    } else if (command == "events") {
      const std::lock_guard lock(events_mutex_);
      return events_;
    } else if (command == "ready") {
      return std::to_string(take(connection_->admin().queue_status(words.at(1))).ready);
    } else if (command == "publish") {
      take(connection_->publisher().publish(Message::to_queue(words.at(1), words.at(2))));
    } else if (command == "wait") {
      take(connection_->publisher().wait_for_confirms(milliseconds::max()));
    } else if (command == "store") {
      const auto message = Message::to_queue(words.at(1), words.at(2));
      take(connection_->publisher().publish_confirmed(message).get());
    } else if (command == "race") {
      return race(words.at(1));
    } else if (command == "call") {
      if (!requester_) requester_ = take(Requester::open(*connection_));
      const auto message = Message::to_queue(words.at(1), words.at(2));
      return std::string(take(requester_->request(message, timeout(words, 3))).body());
    } else if (command == "consume") {
      const std::string mode = words.size() > 2 ? words[2] : "default";
      ConsumerOptions options{.no_ack = mode == "no_ack", .exclusive = mode == "exclusive"};
      if (std::isdigit(mode[0])) options.prefetch = std::stoi(mode);
      consumer_ = take(connection_->subscribe(words.at(1), options));
    } else if (command == "subscribe") {
      ExchangeSubscription subscription;
      subscription.keys = {words.at(2)};
      subscription.on_gap = [] { std::cout << "gap "; };
      consumer_ = take(connection_->subscribe_exchange(words.at(1), subscription));
    } else if (command == "receive" || command == "work") {
      const Delivery delivery = held_.emplace_back(take(consumer_->next(timeout(words, 1))));
      if (command == "work") execute({"ack"});
      return std::string(delivery.body()) + (delivery.redelivered() ? "*" : "");
    } else if (command == "ack") {
      for (const Delivery& delivery : held_) delivery.ack();
      held_.clear();
    } else if (command == "ended") {
      return held_.back().session_ended() ? "yes" : "no";
    } else if (command == "poll") {
      pollfd item{.fd = take(consumer_->descriptor()), .events = POLLIN, .revents = 0};
      return poll(&item, 1, static_cast<int>(timeout(words, 1).count())) ? "readable" : "TIMEOUT";
    } else if (command == "memory") {
      return std::to_string(mallinfo2().uordblks + mallinfo2().hblkhd);
    } else if (command == "repeat") {
      std::string results;
      for (int i = std::stoi(words.at(1)); i > 0; --i) {
        results += run({words.begin() + 2, words.end()}) + " ";
      }
      return results;
    } else if (command == "thread") {
      return std::async(std::launch::async, [&] { return run({words.begin() + 1, words.end()}); })
          .get();
    } else if (command == "fork") {
      int status = 0;
      if (const pid_t child = fork(); child && waitpid(child, &status, 0)) {
        return std::to_string(status);
      }
    } else {
      return "unknown command";
    }
    return "ok";
  }

  void connect(const std::string& routers, bool shuffle) {
    ConnectionOptions options;
    options.routers.clear();
    std::istringstream list(routers);
    for (std::string router; std::getline(list, router, ',');) options.routers.push_back(router);
    options.shuffle_routers = shuffle;
    options.heartbeat = options.connect_timeout = options.request_timeout = 60s;
    options.on_state = [this](ConnectionState state, const std::optional<Error>& error) {
      const Words names = {"connecting", "connected", "closed"};
      record(names.at(static_cast<std::size_t>(state)) + (error ? "!" : ""));
    };
    options.on_attempt_failed = [this](const std::string&, const Error&) { record("failed"); };
    options.on_blocked = [this](const BlockedState& state) {
      record(state.blocked ? "blocked" : "unblocked");
    };
    connection_ = take(Connection::open(options));
  }

  void record(const std::string& event) {
    const std::lock_guard lock(events_mutex_);
    events_ += event + " ";
  }

  std::string race(const std::string& queue) {
    const auto publish = [&](int thread) {
      std::string stored;
      for (int i = 0; i < 25; ++i) {
        const std::string body = std::to_string(thread) + "." + std::to_string(i);
        if (run({"publish", queue, body}) == "ok" && run({"wait"}) == "ok") stored += body + " ";
      }
      return stored;
    };
    std::vector<std::future<std::string>> threads;
    for (int i = 0; i < 8; ++i) threads.push_back(std::async(std::launch::async, publish, i));
    std::string stored;
    for (auto& thread : threads) stored += thread.get();
    return stored;
  }

  std::mutex events_mutex_;  // the I/O thread reports the events
  std::string events_;
  std::optional<Connection> connection_;
  std::optional<Requester> requester_;
  std::optional<Consumer> consumer_;
  std::vector<Delivery> held_;
};

}  // namespace

int main() {
  Driver driver;
  for (std::string line; std::getline(std::cin, line) && line != "exit";) {
    std::istringstream words(line);
    const std::string result = driver.run({std::istream_iterator<std::string>(words), {}});
    std::cout << result << std::endl;
  }
}
