// Drives the C++ client. ../python/test_scenarios.py and test_job_outcomes.py describe the
// commands.

#include <malloc.h>
#include <poll.h>
#include <segue/client.h>
#include <sys/wait.h>
#include <unistd.h>

#include <condition_variable>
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

/// Waits for the delivery's stop token, and returns the reason of its revocation or "no".
std::string await_revocation(const Delivery& delivery, milliseconds limit) {
  std::mutex mutex;
  std::unique_lock lock(mutex);
  const std::stop_token token = delivery.stop_token();
  std::condition_variable_any().wait_for(lock, token, std::min<milliseconds>(limit, 1h),
                                         [] { return false; });
  if (!token.stop_requested()) return "no";
  const Words names = {"TIMED_OUT", "CANCELLED", "QUEUE_DELETED", "REQUEUED", "SESSION_ENDED"};
  return names.at(static_cast<std::size_t>(delivery.revoked().value()));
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
      connect(words);
    } else if (command == "close") {
      take(connection_->close(milliseconds::max()));
    } else if (command == "events" || command == "jobs") {
      const std::lock_guard lock(events_mutex_);
      return command == "jobs" ? jobs_ : events_;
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
    } else if (command == "nack" || command == "reject") {
      const std::string reason = words.size() > 1 ? words[1] : "";
      if (command == "nack") {
        held_.back().requeue(reason);
      } else {
        held_.back().reject(reason);
      }
      held_.pop_back();
    } else if (command == "reply") {
      take(reply(*connection_, held_.back(), words.at(1)));
    } else if (command == "serve") {
      const ServeOptions options{static_cast<std::uint32_t>(std::stoi(words.at(2))),
                                 stop_.get_token()};
      served_ = std::async(std::launch::async, [this, options, queue = words.at(1)] {
        return connection_->serve(queue, options, [this](const Delivery& job) { run_job(job); });
      });
    } else if (command == "stop" || command == "served") {
      if (command == "stop") stop_.request_stop();
      take(served_.get());
    } else if (command == "ended") {
      return held_.back().session_ended() ? "yes" : "no";
    } else if (command == "revoked") {
      return await_revocation(held_.back(), timeout(words, 1));
    } else if (command == "get") {
      return std::string(held_.emplace_back(take(connection_->get(words.at(1))).value()).body());
    } else if (command == "unsubscribe") {
      consumer_->close();
    } else if (command == "confirm") {
      take(held_.back().ack_confirmed().get());
    } else if (command == "cancel") {
      const std::string id = words.size() > 2 ? words[2] : "";
      const CancelledJobs jobs = take(connection_->admin().cancel_job(words.at(1), id));
      return std::to_string(jobs.delayed) + " " + std::to_string(jobs.ready) + " " +
             std::to_string(jobs.in_backoff) + " " + std::to_string(jobs.running);
    } else if (command == "finish") {
      is_finishing_ = true;
      is_finishing_.notify_all();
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

  void run_job(const Delivery& job) {
    const std::string body(job.body());
    const std::string name = body.substr(0, body.find(':'));
    const std::string action = body.substr(name.size() + 1);
    record("+" + name, jobs_);
    std::this_thread::sleep_for(action == "slow" ? 1000ms : 10ms);
    if (action == "watch" || action == "hold")
      record(name + "=" + await_revocation(job, is_finishing_ ? 0ms : 1h), jobs_);
    if (action == "hold") is_finishing_.wait(false);
    if (const std::size_t at = action.find('>'); at != std::string::npos)
      publish_result(job, action.substr(0, at), action.substr(at + 1));
    record("-" + name, jobs_);
    if (action == "crash") _exit(1);
    if (action == "reject") job.reject("unwanted");
    if (action == "fail" || (action == "once" && job.delivery_count() == 0))
      throw std::runtime_error("attempt " + std::to_string(job.delivery_count()));
  }

  void publish_result(const Delivery& job, const std::string& how, const std::string& target) {
    Publisher& publisher = connection_->publisher();
    Message result = Message::to_queue(target, std::string(job.body()));
    if (how == "mandatory") {
      result.header.exchange = target;
      result.header.mandatory = true;
    }
    if (how == "store") {
      (void)publisher.publish_confirmed(result).get();
    } else if (how == "unread") {
      publisher.publish_confirmed(result).wait();
    } else if (how == "thread") {
      std::thread([&] { (void)publisher.publish(result); }).join();
    } else {
      (void)publisher.publish(result);
    }
    if (how == "wait" && !publisher.wait_for_confirms()) record("refused", jobs_);
    if (how == "ack") job.ack();
  }

  void connect(const Words& words) {
    ConnectionOptions options;
    if (words.size() > 3) {
      options.user = words[3];
      options.password_file = words.at(4);
    }
    options.routers.clear();
    std::istringstream list(words.at(1));
    for (std::string router; std::getline(list, router, ',');) options.routers.push_back(router);
    options.shuffle_routers = words.at(2) == "shuffled";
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

  void record(const std::string& event) { record(event, events_); }
  void record(const std::string& event, std::string& log) {
    const std::lock_guard lock(events_mutex_);
    log += event + " ";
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
  std::string jobs_;
  std::optional<Connection> connection_;
  std::optional<Requester> requester_;
  std::optional<Consumer> consumer_;
  std::vector<Delivery> held_;
  std::atomic<bool> is_finishing_{false};
  std::stop_source stop_;
  std::future<Status> served_;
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
