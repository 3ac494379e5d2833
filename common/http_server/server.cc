#include "common/http_server/server.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/steady_timer.hpp>
#include <boost/beast/core/flat_buffer.hpp>
#include <boost/beast/http/parser.hpp>
#include <boost/beast/http/string_body.hpp>
#include <boost/beast/http/write.hpp>
#include <list>
#include <map>
#include <optional>
#include <sstream>
#include <tuple>

#include "common/tcp_server/server_loop.h"
#include "common/text/ip_address.h"

namespace segue::http {

namespace asio = boost::asio;
namespace beast = boost::beast;
using boost::system::error_code;
using Accepted = tcp::ClientSocket::Accepted;

namespace {

// Bodies up to this size are bounded by the number of connections alone.
constexpr std::size_t kSmallBodyBytes = 64 << 10;
constexpr std::size_t kReadBytes = 16 << 10;
constexpr std::chrono::seconds kLinger{2};
constexpr const char* kStrictTransportSecurity = "max-age=31536000";
constexpr std::string_view kBusy =
    "the server is transferring other large bodies; retry later, or request a smaller page";

class Connection;

/// The state that the connections of one listener share.
struct Site {
  Limits limits;
  Handler handler;
  tcp::ServerLoop& loop;
  /// Ordered by the start of each connection's latest request.
  std::list<Connection*> connections = {};
  std::size_t buffered_bytes = 0;
};

/// One client connection, which handles one request at a time. Its pending operations own it.
class Connection : public std::enable_shared_from_this<Connection> {
 public:
  Connection(Accepted socket, std::shared_ptr<Site> site)
      : socket_(std::move(socket)),
        timer_(socket_.executor()),
        site_(std::move(site)),
        position_(site_->connections.insert(site_->connections.end(), this)),
        network_(host_network(socket_.address().text())) {}
  ~Connection() { close(); }

  void start(tcp::Transport transport) {
    set_deadline(site_->limits.io_timeout);
    site_->loop.open(
        socket_, transport, tcp::ClientCertificate::kIgnored,
        [this](const Status&) { network_ = host_network(socket_.address().text()); },
        [self = shared_from_this()](const std::optional<std::string>& failure) {
          if (failure) return self->close();
          self->begin_request();
        });
  }

  /// Returns the client of the latest request.
  const std::string& network() const { return network_; }
  /// Returns true from Request::accept until the response has been sent.
  bool logged_in() const { return logged_in_; }
  /// Returns true if closing the connection would discard no complete request.
  bool awaits_client() const { return state_ != State::kHandling && state_ != State::kWriting; }

  void close() {
    if (std::exchange(state_, State::kClosed) == State::kClosed) return;
    site_->connections.erase(position_);
    release();
    abandon();
    socket_.close();
    timer_.cancel();
  }

 private:
  enum class State { kReading, kHandling, kWriting, kLingering, kClosed };

  void read() {
    if (std::exchange(reading_, true)) return;
    socket_.await_input([self = shared_from_this()] { self->on_readable(); });
  }

  void on_readable() {
    reading_ = false;
    const std::optional<std::size_t> bytes =
        socket_.read({static_cast<char*>(input_.prepare(kReadBytes).data()), kReadBytes});
    // The client may still read a response after it has finished sending.
    if (!bytes && state_ == State::kWriting) return;
    if (!bytes) return close();
    if (state_ == State::kLingering) return read();
    input_.commit(*bytes);
    if (state_ == State::kReading) return parse();
    watch_for_disconnect();
  }

  void watch_for_disconnect() {
    if (input_.size() < kReadBytes) read();
  }

  /// Writes head_ and body_, and continues with `step`.
  void write(void (Connection::*step)(), std::size_t sent = 0) {
    if (sent == head_.size() + body_.size()) return (this->*step)();
    socket_.write(sent < head_.size() ? std::string_view(head_).substr(sent)
                                      : std::string_view(body_).substr(sent - head_.size()),
                  [self = shared_from_this(), step, sent](std::size_t bytes) {
                    if (bytes == 0) return self->close();
                    self->write(step, sent + bytes);
                  });
  }

  void set_deadline(std::chrono::milliseconds timeout) {
    timer_.expires_after(timeout);
    timer_.async_wait([self = shared_from_this()](error_code cancelled) {
      if (cancelled || self->timer_.expiry() > std::chrono::steady_clock::now()) return;
      if (self->state_ != State::kHandling) return self->close();
      self->refuse(503, "the request timed out, and may still take effect");
    });
  }

  /// Takes `bytes` from the listener's budget. Returns false if they do not fit.
  bool reserve(std::size_t bytes) {
    if (bytes <= kSmallBodyBytes) return true;
    std::size_t& buffered = site_->buffered_bytes;
    if (buffered > 0 && buffered + bytes > site_->limits.max_buffered_bytes) return false;
    reserved_ = bytes;
    buffered += bytes;
    return true;
  }
  void release() {
    site_->buffered_bytes -= std::exchange(reserved_, 0);
    reservation_.reset();
  }
  void abandon() {
    unanswered_.request_stop();
    parser_.reset();
    reader_ = {};
  }

  void begin_request() {
    site_->connections.splice(site_->connections.end(), site_->connections, position_);
    parser_.emplace();
    parser_->header_limit(static_cast<std::uint32_t>(site_->limits.max_header_bytes));
    parser_->body_limit(site_->limits.max_body_bytes);
    omit_body_ = continued_ = false;
    reserved_body_bytes_ = 0;
    set_deadline(site_->limits.io_timeout);
    parse();
  }

  bool has_large_body() const {
    return parser_->is_header_done() &&
           parser_->content_length().value_or(parser_->get().body().size()) > kSmallBodyBytes;
  }

  // A small body is read before the login, so that a refusal leaves the connection usable.
  void parse() {
    state_ = State::kReading;
    while (!parser_->is_done() && input_.size() > 0 && (logged_in_ || !has_large_body())) {
      error_code error;
      input_.consume(parser_->put(input_.data(), error));
      // The parser does not limit the framing of a chunked body.
      if (error == beast::http::error::need_more && input_.size() <= site_->limits.max_header_bytes)
        break;
      if (error) return refuse(error);
    }
    if (logged_in_) {
      // Count only what has arrived, so that announcing a large body blocks nobody.
      const std::size_t bytes = parser_->get().body().size();
      const Status reserved = reader_.reserve(bytes - std::exchange(reserved_body_bytes_, bytes));
      if (!reserved) return refuse(503, reserved.message());
      if (parser_->is_done()) return pass_body();
    } else if (parser_->is_done() || has_large_body()) {
      return pass_request();
    }
    if (!parser_->is_header_done() || std::exchange(continued_, true) ||
        !beast::iequals(parser_->get()[beast::http::field::expect], "100-continue")) {
      return read();
    }
    state_ = State::kWriting;
    head_ = "HTTP/1.1 100 Continue\r\n\r\n";
    write(&Connection::parse);
  }

  void await_handler() {
    state_ = State::kHandling;
    set_deadline(site_->limits.handler_timeout);
    watch_for_disconnect();
  }

  /// Returns a function for any thread, which calls `step` if the request still awaits its handler.
  template <typename Argument>
  std::function<void(Argument)> from_handler(void (Connection::*step)(Argument)) {
    return [gate = site_->loop.gate, weak = weak_from_this(), step](Argument argument) {
      gate->post([weak, step, value = std::move(argument)]() mutable {
        const auto self = weak.lock();
        if (self && self->state_ == State::kHandling) (self.get()->*step)(std::move(value));
      });
    };
  }

  void pass_request() {
    const auto& message = parser_->get();
    keep_alive_ = message.keep_alive() && message.version() == 11;
    omit_body_ = message.method() == beast::http::verb::head;
    Request request{omit_body_ ? "GET" : std::string(message.method_string()),
                    std::string(message.target())};
    for (const auto& field : message) {
      std::string name(field.name_string());
      std::ranges::transform(name, name.begin(), [](unsigned char c) { return std::tolower(c); });
      const auto [header, first] = request.headers.try_emplace(std::move(name));
      header->second.append(first ? "" : ", ").append(field.value());
    }
    const std::string_view hops = socket_.is_anonymous() ? "" : request.header("x-forwarded-for");
    request.address = site_->loop.proxies.client_of(socket_.address(), hops).text();
    network_ = host_network(request.address);
    unanswered_ = std::stop_source();
    request.abandoned = unanswered_.get_token();
    request.accept = from_handler(&Connection::accept);
    await_handler();
    site_->handler(std::move(request), from_handler(&Connection::respond));
  }

  void accept(BodyReader reader) {
    reader_ = std::move(reader);
    logged_in_ = true;
    set_deadline(site_->limits.io_timeout);
    parse();
  }

  void pass_body() {
    await_handler();
    std::exchange(reader_, {}).on_complete(std::move(parser_->get().body()));
  }

  void respond(Response response) {
    unanswered_ = std::stop_source(std::nostopstate);
    if (!parser_->is_done()) keep_alive_ = false;
    send(std::move(response));
  }

  void refuse(error_code error) {
    const Limits& limits = site_->limits;
    if (error == beast::http::error::header_limit) {
      return refuse(431, fmt::format("the headers exceed {} bytes", limits.max_header_bytes));
    }
    if (error == beast::http::error::body_limit) {
      return refuse(413, fmt::format("the body exceeds {} bytes", limits.max_body_bytes));
    }
    refuse(400, "the request is not valid HTTP/1.1: " + error.message());
  }

  /// Sends an error and closes the connection.
  void refuse(int status, std::string_view reason) {
    keep_alive_ = logged_in_ = false;
    send(error_response(status, reason));
  }

  void send(Response response) {
    state_ = State::kWriting;
    abandon();
    reservation_ = std::move(response.reservation);
    if (!reservation_ && !reserve(response.body.size())) response = error_response(503, kBusy);
    beast::http::response_header<> header;
    header.result(static_cast<unsigned>(response.status));
    if (!response.body.empty()) header.set("Content-Type", response.content_type);
    if (response.status != 204 && response.status != 304)
      header.set("Content-Length", std::to_string(response.body.size()));
    if (!keep_alive_) header.set("Connection", "close");
    header.set("X-Content-Type-Options", "nosniff");
    if (socket_.tls() != nullptr) header.set("Strict-Transport-Security", kStrictTransportSecurity);
    for (const auto& [name, value] : response.headers) header.set(name, value);
    head_ = (std::ostringstream() << header).str();
    if (!omit_body_) body_ = std::move(response.body);
    if (body_.size() <= kReadBytes) head_ += std::exchange(body_, {});  // saves a packet
    set_deadline(site_->limits.io_timeout);
    write(&Connection::on_sent);
  }

  void on_sent() {
    std::string().swap(body_);
    release();
    logged_in_ = false;
    if (keep_alive_) return begin_request();
    // Closing a socket with unread input resets the connection, which can discard the response.
    state_ = State::kLingering;
    set_deadline(kLinger);
    socket_.end_output();
    read();
  }

  tcp::ClientSocket socket_;
  asio::steady_timer timer_;
  const std::shared_ptr<Site> site_;
  const std::list<Connection*>::iterator position_;
  std::string network_;  // see host_network()
  State state_ = State::kReading;
  bool reading_ = false;
  beast::flat_buffer input_;
  std::optional<beast::http::request_parser<beast::http::string_body>> parser_;
  bool continued_ = false;  // the Expect header has been handled
  bool logged_in_ = false;
  BodyReader reader_;
  std::size_t reserved_body_bytes_ = 0;
  std::stop_source unanswered_{std::nostopstate};
  std::size_t reserved_ = 0;
  std::shared_ptr<void> reservation_;
  bool keep_alive_ = false;
  bool omit_body_ = false;
  std::string head_;
  std::string body_;
};

/// Closes a connection if the site is full. Returns false if there is still no room.
bool make_room(Site& site) {
  if (site.connections.size() < site.limits.max_connections) return true;
  std::map<std::string_view, int> unauthenticated;  // by network
  for (const Connection* connection : site.connections) {
    unauthenticated[connection->network()] += !connection->logged_in();
  }
  // Of equal candidates, this finds the one whose request began first.
  Connection& victim = **std::ranges::max_element(site.connections, {}, [&](const Connection* one) {
    return std::tuple(one->logged_in() ? 0 : unauthenticated[one->network()], one->awaits_client());
  });
  if (victim.logged_in() && !victim.awaits_client()) return false;
  victim.close();
  return true;
}

void serve(const std::shared_ptr<Site>& site, tcp::Transport transport, Accepted client) {
  if (make_room(*site)) std::make_shared<Connection>(std::move(client), site)->start(transport);
}

}  // namespace

Result<std::string> listen(tcp::Server& server, const std::string& address, const Limits& limits,
                           Handler handler, tcp::Transport transport) {
  const auto site = std::make_shared<Site>(Site{limits, std::move(handler), server.loop()});
  return server.loop().accept_on(address, std::bind_front(serve, site, transport));
}

}  // namespace segue::http
