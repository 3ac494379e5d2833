// Generates MQTT 3.1.1 load for mqtt.py, on one thread and without any library of Segue.
//
//   mqtt_load PORT devices COUNT SETUP_SECONDS
//   mqtt_load PORT fan-in|fan-out COUNT ROUNDS SECONDS
//   mqtt_load PORT retained COUNT
//
// Every client keeps its session, logs in as guest, and uses QoS 1. Each result is a line of JSON.
// `devices` then reads the commands "deliver" and "reconnect" from its standard input.

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <ctime>
#include <deque>
#include <functional>
#include <iostream>
#include <map>
#include <random>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace {

constexpr std::size_t kPayloadBytes = 100;
constexpr std::size_t kSetupConcurrency = 200;
// The unacknowledged messages of a lone publisher.
constexpr std::uint64_t kWindow = 128;
// How many messages the subscribers may be behind the publishers, on average.
constexpr std::uint64_t kFanInBacklog = 10'000;
constexpr std::uint64_t kFanOutBacklog = 32;
constexpr double kWarmUpSeconds = 1;
constexpr double kTimeoutSeconds = 120;

// The first byte of a packet.
constexpr int kConnect = 0x10, kConnack = 0x20, kPublish = 0x30, kPuback = 0x40;
constexpr int kSubscribe = 0x82, kSuback = 0x90;
constexpr int kQos1 = 2, kRetain = 1;

double now() {
  return std::chrono::duration<double>(std::chrono::steady_clock::now().time_since_epoch()).count();
}

[[noreturn]] void fail(const std::string& problem) {
  std::printf("error: %s\n", problem.c_str());
  std::exit(1);
}

std::string two_bytes(std::size_t number) {
  return {static_cast<char>(number >> 8), static_cast<char>(number)};
}

std::string field(const std::string& text) {
  return two_bytes(text.size()) + text;
}

std::size_t byte_at(std::string_view bytes, std::size_t position) {
  return static_cast<unsigned char>(bytes.at(position));
}

struct Client {
  std::string id;
  std::string filter;  // subscribed to after the login, unless the session is present
  std::string topic;   // published to
  int socket = -1;
  bool is_ready = false;
  bool is_subscribed = false;
  bool is_listed = false;  // in Load::unflushed_
  bool awaits_room = false;
  std::uint64_t published = 0;
  std::string input, output;
};

/// Runs any number of clients.
class Load {
 public:
  explicit Load(std::uint16_t port) : port_(port) {}

  /// Creates a client and starts to connect it. The reference stays valid.
  Client& add(std::string id, std::string filter, std::string topic = "") {
    Client& client = clients_.emplace_back();
    client.id = std::move(id);
    client.filter = std::move(filter);
    client.topic = std::move(topic);
    open(client);
    return client;
  }

  /// Adds up to `count` clients, a few at a time, and waits until they are ready. `{}` in the
  /// filter and the topic stands for a client's number. Starts no more clients after `seconds`.
  void add_many(const std::string& name, std::size_t count, const std::string& filter,
                const std::string& topic, double seconds = kTimeoutSeconds) {
    const double deadline = now() + seconds;
    for (std::size_t i = 0; i < count && now() < deadline; ++i) {
      const auto numbered = [i](std::string text) {
        const std::size_t position = text.find("{}");
        return position == std::string::npos ? text : text.replace(position, 2, std::to_string(i));
      };
      await("a login", [&] { return clients_.size() - ready_ < kSetupConcurrency; });
      add(name + std::to_string(i), numbered(filter), numbered(topic));
    }
    await_ready();
  }
  void await_ready() {
    await("all logins", [&] { return ready_ == clients_.size(); });
  }

  /// Closes all connections, and then opens them all at once.
  void reconnect() {
    for (Client& client : clients_) close(client);
    retries = resumed = 0;
    for (Client& client : clients_) open(client);
    await_ready();
  }

  void subscribe(Client& client, const std::string& filter) {
    send(client, kSubscribe, two_bytes(1) + field(filter) + '\1');
  }
  void publish(Client& client, const std::string& topic, int flags = 0) {
    ++published;
    send(client, kPublish | kQos1 | flags,
         field(topic) + two_bytes(client.published++ % 65535 + 1) + payload_);
  }

  /// Serves the sockets until `is_done` returns true. Returns false if `seconds` pass first.
  bool run(double seconds, const std::function<bool()>& is_done) {
    for (const double deadline = now() + seconds; !is_done(); poll()) {
      if (now() > deadline) return false;
    }
    return true;
  }
  void await(const std::string& subject, const std::function<bool()>& is_done) {
    if (run(kTimeoutSeconds, is_done)) return;
    fail("timed out waiting for " + subject + ", with " + std::to_string(ready_) + " clients, " +
         std::to_string(acknowledged) + " of " + std::to_string(published) +
         " messages acknowledged and " + std::to_string(delivered) + " delivered");
  }

  std::deque<Client>& clients() { return clients_; }

  std::uint64_t published = 0, acknowledged = 0, delivered = 0;
  std::uint64_t retries = 0;  // of connections that ended before they were ready
  std::uint64_t resumed = 0;  // logins at which the session was present
  std::function<void(Client&)> on_acknowledged = [](Client&) {};

 private:
  void open(Client& client) {
    client.socket = ::socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    if (client.socket < 0) fail("cannot open a socket; raise the limit on open files");
    const int on = 1;
    const linger reset{1, 0};  // leaves no port in TIME_WAIT
    ::setsockopt(client.socket, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    ::setsockopt(client.socket, SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
    ::setsockopt(client.socket, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &on, sizeof on);
    // The kernel's search for a free port is slow once an address has used half of them.
    sockaddr_in address{AF_INET, 0, {htonl(INADDR_LOOPBACK + opened_++ % 8)}, {}};
    if (::bind(client.socket, reinterpret_cast<sockaddr*>(&address), sizeof address) != 0)
      fail("cannot bind to a loopback address");
    address = {AF_INET, htons(port_), {htonl(INADDR_LOOPBACK)}, {}};
    if (::connect(client.socket, reinterpret_cast<sockaddr*>(&address), sizeof address) != 0 &&
        errno != EINPROGRESS) {
      return on_ended(client);
    }
    epoll_event event{EPOLLIN, {&client}};
    ::epoll_ctl(epoll_, EPOLL_CTL_ADD, client.socket, &event);
    // Level 4, a user name and a password, no clean session, and no keep-alive.
    send(client, kConnect,
         field("MQTT") + "\4\xc0" + two_bytes(0) + field(client.id) + field("guest") +
             field("guest"));
    flush(client);
  }

  void close(Client& client) {
    ::close(std::exchange(client.socket, -1));
    if (std::exchange(client.is_ready, false)) --ready_;
    client.awaits_room = false;
    client.input.clear();
    client.output.clear();
  }

  // Like a device, a client that is turned away tries again after about a second.
  void on_ended(Client& client) {
    if (client.is_ready) fail("the broker closed the connection of " + client.id);
    close(client);
    ++retries;
    waiting_.emplace(now() + std::uniform_real_distribution(0.5, 1.5)(random_), &client);
  }

  void send(Client& client, int type, std::string_view body) {
    client.output += static_cast<char>(type);
    std::size_t size = body.size();
    for (; size > 127; size >>= 7) client.output += static_cast<char>(size | 128);
    (client.output += static_cast<char>(size)) += body;
    if (!std::exchange(client.is_listed, true)) unflushed_.push_back(&client);
  }

  void flush(Client& client) {
    if (client.output.empty()) return;
    // The next read reports a failure.
    const ssize_t sent =
        ::send(client.socket, client.output.data(), client.output.size(), MSG_NOSIGNAL);
    if (sent > 0) client.output.erase(0, static_cast<std::size_t>(sent));
    if (client.awaits_room == !client.output.empty()) return;
    client.awaits_room = !client.awaits_room;
    epoll_event event{client.awaits_room ? EPOLLIN | EPOLLOUT : EPOLLIN, {&client}};
    ::epoll_ctl(epoll_, EPOLL_CTL_MOD, client.socket, &event);
  }

  void flush_all() {
    for (Client* const client : unflushed_) {
      client->is_listed = false;
      flush(*client);
    }
    unflushed_.clear();
  }

  void poll() {
    while (!waiting_.empty() && waiting_.begin()->first <= now())
      open(*waiting_.extract(waiting_.begin()).mapped());
    flush_all();
    std::array<epoll_event, 256> events;
    const int count = ::epoll_wait(epoll_, events.data(), events.size(), 10);
    for (int i = 0; i < count; ++i) {
      const epoll_event& event = events[static_cast<std::size_t>(i)];
      Client& client = *static_cast<Client*>(event.data.ptr);
      if ((event.events & EPOLLOUT) != 0) flush(client);
      if (event.events != EPOLLOUT) receive(client);
    }
    flush_all();
  }

  void receive(Client& client) {
    const ssize_t received = ::recv(client.socket, buffer_.data(), buffer_.size(), 0);
    if (received < 0 && errno == EAGAIN) return;
    if (received <= 0) return on_ended(client);
    std::string_view rest = client.input.append(buffer_.data(), static_cast<std::size_t>(received));
    // No packet of these workloads needs more than two bytes for its length.
    while (rest.size() >= 4) {
      const std::size_t header = byte_at(rest, 1) < 128 ? 2 : 3;
      const std::size_t size = (byte_at(rest, 1) & 127) + (header == 3 ? byte_at(rest, 2) << 7 : 0);
      if (rest.size() < header + size) break;
      if (!on_packet(client, byte_at(rest, 0), rest.substr(header, size))) return on_ended(client);
      rest.remove_prefix(header + size);
    }
    client.input.erase(0, client.input.size() - rest.size());
  }

  /// Returns false if the broker is unavailable.
  bool on_packet(Client& client, std::size_t type, std::string_view body) {
    if ((type & 0xf0) == kPublish) {
      if ((type & 6) != kQos1) fail("a delivery does not have QoS 1");
      ++delivered;
      send(client, kPuback, body.substr(2 + (byte_at(body, 0) << 8) + byte_at(body, 1), 2));
    } else if (type == kPuback) {
      ++acknowledged;
      on_acknowledged(client);
    } else if (type == kConnack) {
      if (byte_at(body, 1) == 3) return false;
      if (byte_at(body, 1) != 0) fail("the broker refused the login of " + client.id);
      const bool is_present = byte_at(body, 0) == 1;
      resumed += is_present ? 1 : 0;
      if (client.filter.empty() || (is_present && client.is_subscribed)) {
        set_ready(client);
      } else {
        subscribe(client, client.filter);
      }
    } else if (type == kSuback && byte_at(body, 2) == 1) {
      client.is_subscribed = true;
      set_ready(client);
    } else {
      fail("the broker refused a subscription, or sent an unexpected packet, to " + client.id);
    }
    return true;
  }

  void set_ready(Client& client) {
    if (!std::exchange(client.is_ready, true)) ++ready_;
  }

  const std::uint16_t port_;
  const int epoll_ = ::epoll_create1(0);
  const std::string payload_ = std::string(kPayloadBytes, 'x');
  std::deque<Client> clients_;
  std::vector<Client*> unflushed_;
  std::multimap<double, Client*> waiting_;  // by the time of the next attempt to connect
  std::size_t ready_ = 0;
  std::uint32_t opened_ = 0;
  std::minstd_rand random_;
  std::array<char, 64 << 10> buffer_{};
};

/// Publishes to `topic_of(i)` for each i in [first, end), and waits for the acknowledgements.
void publish_all(Load& load, Client& publisher, std::size_t first, std::size_t end, int flags,
                 const std::function<std::string(std::size_t)>& topic_of) {
  load.await("acknowledgements", [&] {
    while (first < end && load.published - load.acknowledged < kWindow)
      load.publish(publisher, topic_of(first++), flags);
    return load.published == load.acknowledged;
  });
}

void run_devices(Load& load, std::size_t count, double setup_seconds) {
  Client& sender = load.add("sender", "");
  double began = now();
  load.add_many("device", count, "device/{}/command", "", setup_seconds);
  const std::size_t devices = load.clients().size() - 1;
  std::string command;
  do {
    if (!command.empty()) began = now();
    if (command == "reconnect") load.reconnect();
    if (command == "deliver") {
      publish_all(load, sender, 0, devices, 0,
                  [](std::size_t i) { return "device/" + std::to_string(i) + "/command"; });
      load.await("deliveries", [&] { return load.delivered >= load.published; });
    }
    std::cout << R"({"devices": )" << devices << R"(, "seconds": )" << now() - began
              << R"(, "retries": )" << load.retries << R"(, "resumed": )"
              << load.resumed - std::min<std::uint64_t>(load.resumed, 1) << "}" << std::endl;
  } while (std::getline(std::cin, command));
}

// In a fan-in, each device has one unacknowledged message.
void run_throughput(Load& load, bool is_fan_in, std::size_t count, int rounds, double seconds) {
  std::deque<Client*> turns;  // a publisher appears once for each message that it may send
  if (is_fan_in) {
    load.add_many("sensor", count, "", "sensor/{}/value");
    for (Client& client : load.clients()) turns.push_back(&client);
    load.add("collector", "sensor/+/value");
  } else {
    load.add_many("display", count, "news/all", "");
    turns.assign(kWindow, &load.add("announcer", "", "news/all"));
  }
  load.await_ready();
  load.on_acknowledged = [&](Client& client) { turns.push_back(&client); };
  const std::uint64_t copies = is_fan_in ? 1 : count;
  const std::uint64_t backlog = is_fan_in ? kFanInBacklog : kFanOutBacklog;
  const auto keep_publishing = [&] {
    for (; !turns.empty() && load.published < load.delivered / copies + backlog; turns.pop_front())
      load.publish(*turns.front(), turns.front()->topic);
    return false;
  };
  load.run(kWarmUpSeconds, keep_publishing);
  load.await("the warm-up",
             [&] { return keep_publishing() || load.delivered >= backlog * copies; });
  const double start = now();
  const std::clock_t cpu = std::clock();
  std::string rates;
  for (int round = 0; round < rounds; ++round) {
    const std::uint64_t before = load.delivered;
    const double began = now();
    load.run(seconds, keep_publishing);
    rates += (rates.empty() ? "" : ", ") +
             std::to_string(static_cast<double>(load.delivered - before) / (now() - began));
  }
  const double cores = static_cast<double>(std::clock() - cpu) / CLOCKS_PER_SEC / (now() - start);
  load.await("the last messages", [&] {
    return load.acknowledged == load.published && load.delivered >= load.published * copies;
  });
  std::cout << R"({"rates": [)" << rates << R"(], "deliveries": )" << load.delivered
            << R"(, "driver_cores": )" << cores << "}\n";
}

// Each site has ten topics, and ten sites have an alarm among them.
void run_retained(Load& load, std::size_t count) {
  constexpr std::size_t kMatches = 10;
  constexpr int kAttempts = 9;
  const auto topic_of = [count](std::size_t i) {
    return "site/" + std::to_string(i / kMatches) + "/" +
           (i % (count / kMatches) == 0 ? "alarm" : "sensor" + std::to_string(i % kMatches));
  };
  // Returns the milliseconds from a new client's SUBSCRIBE to the last match, or -1.
  const auto time_of = [&](const std::string& filter, double timeout) {
    Client& client = load.add("reader" + std::to_string(load.clients().size()), "");
    load.await_ready();
    const std::uint64_t expected = load.delivered + kMatches;
    const double began = now();
    load.subscribe(client, filter);
    const bool is_complete = load.run(timeout, [&] { return load.delivered >= expected; });
    return is_complete ? 1000 * (now() - began) : -1;
  };
  Client& publisher = load.add("archive", "");
  load.await_ready();
  publish_all(load, publisher, 0, kMatches, kRetain, topic_of);
  if (time_of("site/0/+", 3) < 0) {
    std::cout << R"({"unsupported": true})"
              << "\n";
    return;
  }
  publish_all(load, publisher, kMatches, count, kRetain, topic_of);
  const std::array<std::pair<const char*, std::string>, 2> filters = {
      {{R"({"prefix_ms": [)", "site/" + std::to_string(count / kMatches / 2) + "/+"},
       {R"(], "scan_ms": [)", "site/+/alarm"}}};
  std::string result;
  for (const auto& [heading, filter] : filters) {
    for (int attempt = 0; attempt < kAttempts; ++attempt) {
      const double milliseconds = time_of(filter, kTimeoutSeconds);
      if (milliseconds < 0) fail("retained messages are missing for " + filter);
      result += (attempt == 0 ? heading : ", ") + std::to_string(milliseconds);
    }
  }
  std::cout << result << "]}\n";
}

}  // namespace

int main(int argc, char** argv) {
  const std::vector<std::string> words(argv + 1, argv + argc);
  const std::string mode = words.size() < 3 ? "" : words[1];
  if (mode.empty()) fail("expected PORT MODE COUNT; see the top of mqtt_load.cc");
  Load load(static_cast<std::uint16_t>(std::stoul(words[0])));
  const std::size_t count = std::stoul(words[2]);
  if (mode == "devices" && words.size() == 4) {
    run_devices(load, count, std::stod(words[3]));
  } else if ((mode == "fan-in" || mode == "fan-out") && words.size() == 5) {
    run_throughput(load, mode == "fan-in", count, std::stoi(words[3]), std::stod(words[4]));
  } else if (mode == "retained" && count >= 100 && count % 100 == 0) {
    run_retained(load, count);
  } else {
    fail("unknown mode or wrong arguments; see the top of mqtt_load.cc");
  }
}
