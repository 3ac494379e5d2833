#include "common/tcp_server/socket_set.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <algorithm>

#include "common/tcp_server/acknowledgement_timer.h"
#include "common/tcp_server/websocket.h"

namespace segue::tcp {
namespace {

using Next = SocketIo::Next;
using Type = SocketEvent::Type;

// The most that one connection reads or writes in one turn.
constexpr std::size_t kTurnBytes = 256 << 10;
constexpr std::size_t kBytesPerPoll = 1 << 20;
// The input that is still read after a write has failed.
constexpr std::size_t kLastInputBytes = 64 << 10;
// The output that the kernel takes beyond what is in flight. It would otherwise take up to 4 MiB
// for a client that does not read, which looks like progress.
constexpr int kMaxUnsentBytes = 256 << 10;
constexpr std::chrono::seconds kCloseLinger{2};

}  // namespace

class SocketSet::Connection final : public Socket {
 public:
  Connection(SocketSet& set, std::uint64_t id, std::function<void()> cancel,
             const std::shared_ptr<const WebSocketOptions>& websocket)
      : set_(set),
        id_(id),
        cancel_(std::move(cancel)),
        websocket_(websocket ? std::make_unique<WebSocket>(*this, websocket, set.handler_)
                             : nullptr) {}

  /// Returns the socket that the protocol uses.
  Socket* outermost() { return websocket_ ? static_cast<Socket*>(websocket_.get()) : this; }

  void read_until(std::uint64_t offset) override {
    allowed_ = offset;
    watch();
  }

  std::size_t write(OutputQueue bytes) override {
    if (closing_ || broken_ || bytes.empty()) return 0;
    const bool was_idle = output_.empty();
    output_.add(std::move(bytes));
    const std::size_t written = socket_ != nullptr && was_idle ? write_some() : 0;
    watch();
    return written;
  }
  std::size_t memory_bytes() const override { return output_.memory_bytes(); }

  // Closing a socket with unread input resets the connection, which can discard the last output.
  // So the input is discarded until the client closes.
  void close(bool end_output) override {
    if (std::exchange(closing_, true)) return;
    ends_output_ = end_output;
    set_.lingering_.emplace_back(set_.now_ + kCloseLinger, id_);
    if (socket_ != nullptr) write_some();
    read_until(UINT64_MAX);
  }

  void abort() override {
    if (ended_) return;
    if (socket_ == nullptr) cancel_();
    end();
    schedule();
  }

  SocketEnds ends() const override {
    return socket_ == nullptr ? SocketEnds() : socket_ends(socket_->descriptor());
  }

  bool peer_has_closed() const override {
    if (socket_ == nullptr) return true;
    pollfd state{socket_->descriptor(), POLLRDHUP, 0};
    return ::poll(&state, 1, 0) > 0;
  }
  Duration input_age() const override {
    tcp_info info{};
    socklen_t size = sizeof info;
    // After a failure, the age stays 0.
    if (socket_ != nullptr)
      ::getsockopt(socket_->descriptor(), IPPROTO_TCP, TCP_INFO, &info, &size);
    return std::chrono::milliseconds(info.tcpi_last_data_recv);
  }
  std::size_t undelivered_bytes() const override {
    int bytes = 0;  // stays 0 after a failure
    if (socket_ != nullptr) ::ioctl(socket_->descriptor(), TIOCOUTQ, &bytes);
    return static_cast<std::size_t>(bytes);
  }

  void start(std::shared_ptr<OpenSocket> socket) {
    if (ended_) return;
    socket_ = std::move(socket);
    // After a failure, flow control only takes longer to notice a client that does not read.
    ::setsockopt(socket_->descriptor(), IPPROTO_TCP, TCP_NOTSENT_LOWAT, &kMaxUnsentBytes,
                 sizeof kMaxUnsentBytes);
    set_.by_descriptor_[socket_->descriptor()] = this;
    cancel_ = nullptr;
    before_read_ = Next::kNothing;  // the server may have read ahead
    schedule();
  }

  void end() {
    if (socket_ != nullptr) {
      set_interest(0);
      set_.by_descriptor_.erase(socket_->descriptor());
    }
    socket_.reset();
    output_.pop(output_.size());
    ended_ = closing_ = true;
  }

  void on_ready(std::uint32_t events) {
    ready_events_ |= events;
    schedule();
  }

  /// Acknowledges the unanswered input if that is due. Returns when to call this again, or
  /// TimePoint::max() if nothing is left to acknowledge.
  TimePoint acknowledge_input() {
    if (acknowledgement_.due() <= set_.now_) {
      const int on = 1;
      // After a failure, the kernel acknowledges later.
      if (!ended_) ::setsockopt(socket_->descriptor(), IPPROTO_TCP, TCP_QUICKACK, &on, sizeof on);
      acknowledgement_.on_acknowledged(set_.now_);
    }
    is_in_unanswered_ = acknowledgement_.due() != TimePoint::max();
    return acknowledgement_.due();
  }

  /// Reads and writes once. Returns the number of bytes. Destroys this object if it has ended.
  std::size_t take_turn() {
    const std::uint32_t events = std::exchange(ready_events_, 0);
    std::size_t bytes = 0;
    if (!ended_ && (bytes = write_some()) > 0) emit({Type::kWritten, id_, {}, bytes});
    if (!ended_ && broken_) bytes += read_last();
    if (!ended_ && received_ < allowed_ && (events != 0 || !waits_to_read())) bytes += read_some();
    scheduled_ = false;
    watch();
    if (!ended_) return bytes;
    emit({Type::kClosed, id_});
    set_.connections_.erase(std::uint64_t{id_});
    return bytes;
  }

 private:
  static std::uint32_t event_of(Next next) { return next == Next::kWritable ? EPOLLOUT : EPOLLIN; }
  bool waits_to_read() const {
    return before_read_ == Next::kReadable || before_read_ == Next::kWritable;
  }
  void emit(SocketEvent event) {
    if (websocket_) return websocket_->on_event(event);
    set_.handler_(event);
  }

  void schedule() {
    if (!std::exchange(scheduled_, true)) set_.ready_.push_back(id_);
  }

  /// Arranges the next turn.
  void watch() {
    if (socket_ == nullptr) return;
    const bool reads = received_ < allowed_;
    if (reads && !waits_to_read()) schedule();
    if (!set_interest((reads ? event_of(before_read_) : 0) |
                      (output_.empty() ? 0 : event_of(before_write_)))) {
      abort();
    }
  }

  bool set_interest(std::uint32_t events) {
    if (!set_.poller_.change_events(socket_->descriptor(), interest_, events)) return false;
    interest_ = events;
    return true;
  }

  std::size_t read_some() {
    SocketIo::Progress done{0, Next::kEnded};
    if (before_read_ != Next::kEnded) {
      done = socket_->io().read(
          {set_.scratch_.data(), std::min<std::uint64_t>(kTurnBytes, allowed_ - received_)});
    }
    before_read_ = done.next;
    received_ += done.bytes;
    if (done.bytes > 0) {
      acknowledgement_.on_input(set_.now_);
      if (!std::exchange(is_in_unanswered_, true)) set_.unanswered_.push_back(id_);
      const std::string_view data(set_.scratch_.data(), done.bytes);
      if (!closing_) emit({.type = Type::kData, .id = id_, .borrowed = data});
    } else if (done.next == Next::kEnded) {
      // A client that has sent close_notify may wait for ours (RFC 8446, section 6.1).
      if (output_.empty() && !broken_) socket_->io().end_output();
      abort();
    }
    return done.bytes;
  }

  // A client that closes with unread input resets the connection. The bytes that it has sent before
  // can still be read, and may hold its last messages and acknowledgements.
  std::size_t read_last() {
    const std::uint64_t start = received_;
    for (std::size_t bytes = 1; bytes > 0 && !ended_ && received_ < start + kLastInputBytes;) {
      allowed_ = start + kLastInputBytes;
      bytes = read_some();
    }
    abort();
    return received_ - start;
  }

  std::size_t write_some() {
    std::size_t total = 0;
    while (!output_.empty() && total < kTurnBytes) {
      const std::span<std::string_view> pieces = output_.peek(set_.pieces_, kTurnBytes);
      std::size_t offered = 0;
      for (const std::string_view piece : pieces) offered += piece.size();
      const auto [bytes, next] = socket_->io().write(pieces);
      if (bytes == 0 && next == Next::kEnded) {
        broken_ = true;
        output_.pop(output_.size());
        schedule();
        return total;
      }
      if (bytes > 0) acknowledgement_.on_output(set_.now_);
      total += bytes;
      output_.pop(bytes);
      before_write_ = next == Next::kReadable ? next : Next::kWritable;
      if (bytes < offered && next != Next::kNothing) break;
    }
    if (output_.empty() && !broken_ && std::exchange(ends_output_, false))
      socket_->io().end_output();
    return total;
  }

  SocketSet& set_;
  const std::uint64_t id_;
  std::function<void()> cancel_;
  const std::unique_ptr<WebSocket> websocket_;  // null unless the listener is for WebSocket
  std::shared_ptr<OpenSocket> socket_;          // null before start() and after end()
  std::uint64_t allowed_ = 0;
  std::uint64_t received_ = 0;
  Next before_read_ = Next::kReadable;
  Next before_write_ = Next::kWritable;
  std::uint32_t interest_ = 0;
  std::uint32_t ready_events_ = 0;
  AcknowledgementTimer acknowledgement_;
  bool is_in_unanswered_ = false;
  bool scheduled_ = false;
  bool closing_ = false;
  bool ends_output_ = false;  // once the queued bytes are written
  bool broken_ = false;       // a write has failed, so the next turn is the last
  bool ended_ = false;
  OutputQueue output_;
};

SocketSet::SocketSet(Mailbox& mailbox, Poller& poller, std::function<void(SocketEvent&)> handler)
    : mailbox_(mailbox),
      poller_(poller),
      handler_(std::move(handler)),
      scratch_(kTurnBytes, '\0') {}

SocketSet::~SocketSet() {
  for (const auto& [id, connection] : connections_) connection->end();
}

SocketSet::Connection* SocketSet::find(std::uint64_t id) {
  const auto found = connections_.find(id);
  return found == connections_.end() ? nullptr : found->second.get();
}

void SocketSet::add(SocketEvent opened, std::function<void()> cancel,
                    std::shared_ptr<const WebSocketOptions> websocket) {
  ++unannounced_;
  mailbox_.post([=, this]() mutable {
    --unannounced_;
    const auto connection = connections_[opened.id] =
        std::make_shared<Connection>(*this, opened.id, cancel, websocket);
    opened.socket = {connection, connection->outermost()};
    handler_(opened);
  });
}

void SocketSet::report(SocketEvent event) {
  mailbox_.post([this, reported = std::move(event)]() mutable {
    Connection* const connection = find(reported.id);
    if (connection == nullptr) return;
    if (reported.type == Type::kClosed) {
      connection->end();
      connections_.erase(reported.id);
    }
    handler_(reported);
  });
}

void SocketSet::hand_over(std::uint64_t id, std::shared_ptr<OpenSocket> socket) {
  mailbox_.post([this, id, open = std::move(socket)] {
    if (Connection* const connection = find(id)) connection->start(open);
  });
}

void SocketSet::acknowledge_input() {
  next_acknowledgement_ = TimePoint::max();
  std::erase_if(unanswered_, [this](std::uint64_t id) {
    Connection* const connection = find(id);
    const TimePoint next =
        connection == nullptr ? TimePoint::max() : connection->acknowledge_input();
    next_acknowledgement_ = std::min(next_acknowledgement_, next);
    return next == TimePoint::max();
  });
}

void SocketSet::poll(TimePoint now) {
  now_ = now;
  for (; !lingering_.empty() && lingering_.front().first <= now; lingering_.pop_front()) {
    if (Connection* const connection = find(lingering_.front().second)) connection->abort();
  }
  // Ready sockets join the end of `ready_`. Those that the previous call had no time to serve stay
  // at its front, so that busy connections cannot starve the others.
  for (const auto [descriptor, events] : poller_.ready()) {
    const auto found = by_descriptor_.find(descriptor);
    if (found != by_descriptor_.end()) found->second->on_ready(events);
  }
  std::size_t bytes = 0;
  for (std::size_t turns = ready_.size(); turns > 0 && bytes < kBytesPerPoll; --turns) {
    Connection* const connection = find(ready_.front());
    ready_.pop_front();
    if (connection != nullptr) bytes += connection->take_turn();
  }
}

}  // namespace segue::tcp
