// STOMP 1.2, without a library: persistent messages, a receipt for each, and cumulative acks.
#include <algorithm>
#include <string>

#include "quorum_queue_client.h"
#include "support.h"
#include "tcp_stream.h"

namespace segue::bench::peers {
namespace {

/// The command and the headers of a received frame, with a line feed after each.
struct StompHead {
  std::string_view text;

  /// Returns a header's value, still escaped, or "" if there is none. `prefix` is "\nNAME:".
  std::string_view header(std::string_view prefix) const {
    const auto position = text.find(prefix);
    if (position == std::string_view::npos) return {};
    const auto rest = text.substr(position + prefix.size());
    return rest.substr(0, rest.find('\n'));
  }

  std::size_t body_size() const {
    const auto length = header("\ncontent-length:");
    return length.empty() ? 0 : std::stoul(std::string(length));
  }
};

class StompConnection {
 public:
  explicit StompConnection(const Workload& workload)
      : stream_(static_cast<std::uint16_t>(workload.stomp_port)) {
    request("CONNECT\naccept-version:1.2\nhost:" + workload.vhost + "\nlogin:" + workload.user +
                "\npasscode:" + workload.password + "\n",
            "CONNECTED\n");
  }
  ~StompConnection() { request("DISCONNECT\nreceipt:end\n", "RECEIPT\n"); }

  /// Buffers a frame until `flush()`. Requires a line feed at the end of `head`.
  void add(std::string_view head, std::string_view body = {}) {
    output_.append(head).append("\n").append(body).push_back('\0');
  }

  void flush() {
    stream_.write(output_);
    output_.clear();
  }

  /// Reads once, and calls `on_frame` for each frame that is now complete. Fails unless each starts
  /// with `command`. Returns false if nothing arrived within `timeout`.
  template <typename Handler>
  bool poll(std::chrono::microseconds timeout, std::string_view command, const Handler& on_frame) {
    const auto received = stream_.read(timeout);
    std::string_view rest = input_.append(received);
    while (true) {
      rest.remove_prefix(std::min(rest.find_first_not_of('\n'), rest.size()));
      const auto blank_line = rest.find("\n\n");
      if (blank_line == std::string_view::npos) break;
      const StompHead head{rest.substr(0, blank_line + 1)};
      if (!rest.starts_with(command)) fail("unexpected frame: " + std::string(rest.substr(0, 300)));
      const auto size = blank_line + 2 + head.body_size() + 1;
      if (rest.size() < size) break;
      on_frame(head);
      rest.remove_prefix(size);
    }
    input_.erase(0, input_.size() - rest.size());
    return !received.empty();
  }

  /// Sends a frame, and waits for a frame that starts with `reply`.
  void request(const std::string& head, std::string_view reply) {
    add(head);
    flush();
    for (bool is_answered = false; !is_answered;) {
      if (!poll(TcpStream::kReplyTimeout, reply, [&](StompHead) { is_answered = true; })) {
        fail("no answer to " + head.substr(0, head.find('\n')));
      }
    }
  }

 private:
  TcpStream stream_;
  std::string input_, output_;
};

class StompSender : public Sender {
 public:
  explicit StompSender(const Workload& workload)
      : connection_(workload),
        head_("SEND\ndestination:/amq/queue/" + queue_name(0) +
              "\npersistent:true\ncontent-length:" + std::to_string(workload.size) + "\nreceipt:") {
    if (workload.ids || workload.headers) fail("stomp supports neither ids nor headers");
  }

  void publish(std::size_t, MessageNumber number, std::string_view body) override {
    connection_.add(head_ + std::to_string(number) + "\n", body);
  }

  void flush() override { connection_.flush(); }

  void poll(std::chrono::microseconds timeout, std::vector<MessageNumber>& confirmed) override {
    connection_.poll(timeout, "RECEIPT\n", [&](StompHead head) {
      confirmed.push_back(std::stoull(std::string(head.header("\nreceipt-id:"))));
    });
  }

 private:
  StompConnection connection_;
  const std::string head_;
};

class StompReceiver : public Receiver {
 public:
  explicit StompReceiver(const Workload& workload) : workload_(workload), connection_(workload) {
    connection_.add("SUBSCRIBE\nid:0\ndestination:/amq/queue/" + queue_name(0) +
                    "\nack:client\nprefetch-count:" + std::to_string(workload.prefetch) + "\n");
    connection_.flush();
  }

  // RabbitMQ can drop the last acknowledgements if a DISCONNECT follows them at once.
  ~StompReceiver() override {
    connection_.request("UNSUBSCRIBE\nid:0\nreceipt:end\n", "RECEIPT\n");
  }

  std::size_t receive() override {
    std::size_t count = 0;
    connection_.poll(kWait, "MESSAGE\n", [&](StompHead head) {
      if (head.body_size() != workload_.size) fail("a delivery has the wrong size");
      last_id_ = head.header("\nack:");
      ++count;
    });
    if (count > 0) connection_.add("ACK\nid:" + last_id_ + "\n");
    connection_.flush();
    return count;
  }

 private:
  const Workload& workload_;
  StompConnection connection_;
  std::string last_id_;
};

}  // namespace

std::unique_ptr<Broker> make_stomp(const Workload& workload) {
  // The consumer's connection can only close in order once no more deliveries arrive.
  if (!workload.verify) fail("stomp requires verify=1");
  return std::make_unique<QuorumQueueClient<StompSender, StompReceiver>>(workload);
}

}  // namespace segue::bench::peers
