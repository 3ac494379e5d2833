#include "http/server.h"

#include <fmt/core.h>

#include <algorithm>
#include <array>
#include <boost/asio/executor_work_guard.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/ssl.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/write.hpp>
#include <boost/beast/core/flat_buffer.hpp>
#include <boost/beast/http/parser.hpp>
#include <boost/beast/http/string_body.hpp>
#include <boost/beast/http/write.hpp>
#include <list>
#include <mutex>
#include <optional>
#include <sstream>
#include <thread>

#include "common/process/regular_file.h"
#include "http/socket_stream.h"

namespace segue::http {

namespace asio = boost::asio;
namespace beast = boost::beast;
using asio::ip::tcp;
using boost::system::error_code;

struct Certificate {
  asio::ssl::context context{asio::ssl::context::tls_server};
};

namespace {

constexpr std::size_t kMaxPemBytes = 1 << 20;
// Bodies up to this size are bounded by the number of connections alone.
constexpr std::size_t kSmallBodyBytes = 64 << 10;
constexpr std::size_t kReadBytes = 16 << 10;
constexpr std::chrono::seconds kLinger{2};
constexpr std::chrono::milliseconds kAcceptBackoff{100};
constexpr std::string_view kBusy =
    "the server is transferring other large bodies; retry later, or request a smaller page";

class Connection;

/// Lets other threads post to the server's thread for as long as that thread exists.
struct Gate {
  std::mutex mutex;  // protects io
  asio::io_context* io = nullptr;

  template <typename Task>
  void post(Task task) {
    const std::lock_guard lock(mutex);
    if (io != nullptr) asio::post(*io, std::move(task));
  }
};

/// Passes the calls of other threads to a SocketStream.
class StreamProxy final : public Stream {
 public:
  StreamProxy(std::shared_ptr<Gate> gate, std::weak_ptr<SocketStream> target)
      : gate_(std::move(gate)), target_(std::move(target)) {}

  void read_until(std::uint64_t offset) override { post(&SocketStream::read_until, offset); }
  void write(std::string bytes) override { post(&SocketStream::write, std::move(bytes)); }
  void close(bool end_output) override { post(&SocketStream::close, end_output); }
  void abort() override { post(&SocketStream::abort); }

 private:
  template <typename... Arguments>
  void post(void (SocketStream::*call)(Arguments...), Arguments... arguments) {
    gate_->post([weak = target_, call, ... values = std::move(arguments)]() mutable {
      if (const auto target = weak.lock()) (target.get()->*call)(std::move(values)...);
    });
  }

  const std::shared_ptr<Gate> gate_;
  const std::weak_ptr<SocketStream> target_;
};

/// The state that the connections of one listener share.
struct Site {
  Limits limits;
  Handler handler;
  std::shared_ptr<Gate> gate;
  /// Ordered by the start of each connection's latest request.
  std::list<Connection*> connections = {};
  std::size_t buffered_bytes = 0;
};

/// One client connection, which handles one request at a time. Its pending operations own it.
class Connection : public std::enable_shared_from_this<Connection> {
 public:
  Connection(tcp::socket socket, std::shared_ptr<Site> site)
      : socket_(std::move(socket)),
        timer_(socket_.get_executor()),
        site_(std::move(site)),
        position_(site_->connections.insert(site_->connections.end(), this)) {}
  ~Connection() { close(); }

  void start(std::shared_ptr<Certificate> certificate) {
    error_code error;
    address_ = socket_.remote_endpoint(error).address().to_string();
    socket_.set_option(tcp::no_delay(true), error);
    if (certificate == nullptr) return begin_request();
    certificate_ = std::move(certificate);
    tls_.emplace(socket_, certificate_->context);
    set_deadline(site_->limits.io_timeout);
    tls_->async_handshake(asio::ssl::stream_base::server,
                          std::bind(then(&Connection::begin_request), std::placeholders::_1, 0));
  }

  bool has_request() const { return state_ == State::kHandling || state_ == State::kWriting; }

  void close() {
    if (std::exchange(state_, State::kClosed) == State::kClosed) return;
    site_->connections.erase(position_);
    release();
    error_code ignored;
    socket_.close(ignored);
    timer_.cancel();
  }

 private:
  enum class State { kReading, kHandling, kWriting, kLingering, kClosed };
  using Completion = std::function<void(error_code, std::size_t)>;

  /// Returns a completion handler that continues with `step`, or closes the connection on an error.
  Completion then(void (Connection::*step)()) {
    return [self = shared_from_this(), step](error_code error, std::size_t bytes) {
      if (error || self->state_ == State::kClosed) return self->close();
      self->transferred_ = bytes;
      (self.get()->*step)();
    };
  }

  void read(void (Connection::*step)()) {
    const auto space = input_.prepare(kReadBytes);
    tls_ ? tls_->async_read_some(space, then(step)) : socket_.async_read_some(space, then(step));
  }

  void write(void (Connection::*step)()) {
    const std::array parts = {asio::buffer(head_), asio::buffer(body_)};
    tls_ ? asio::async_write(*tls_, parts, then(step))
         : asio::async_write(socket_, parts, then(step));
  }

  void set_deadline(std::chrono::milliseconds timeout) {
    timer_.expires_after(timeout);
    timer_.async_wait([self = shared_from_this()](error_code cancelled) {
      if (cancelled || self->timer_.expiry() > std::chrono::steady_clock::now()) return;
      if (self->state_ != State::kHandling) return self->close();
      self->refuse(503, "the request timed out, and may still take effect");
    });
  }

  /// Raises this connection's share of the listener's budget to `bytes`. Returns false if they do
  /// not fit.
  bool reserve(std::size_t bytes) {
    if (bytes <= kSmallBodyBytes) return true;
    const std::size_t others = site_->buffered_bytes - reserved_;
    if (others > 0 && others + bytes > site_->limits.max_buffered_bytes) return false;
    reserved_ = bytes;
    site_->buffered_bytes = others + bytes;
    return true;
  }
  void release() {
    site_->buffered_bytes -= std::exchange(reserved_, 0);
    reservation_.reset();
  }

  void begin_request() {
    state_ = State::kReading;
    site_->connections.splice(site_->connections.end(), site_->connections, position_);
    parser_.emplace();
    parser_->header_limit(static_cast<std::uint32_t>(site_->limits.max_header_bytes));
    parser_->body_limit(site_->limits.max_body_bytes);
    omit_body_ = false;
    set_deadline(site_->limits.io_timeout);
    parse();
  }

  void on_read() {
    input_.commit(transferred_);
    parse();
  }

  void parse() {
    while (!parser_->is_done() && input_.size() > 0) {
      const bool had_header = parser_->is_header_done();
      error_code error;
      input_.consume(parser_->put(input_.data(), error));
      // The parser does not limit the framing of a chunked body.
      if (error == beast::http::error::need_more && input_.size() <= site_->limits.max_header_bytes)
        break;
      if (error) return refuse(error);
      // Count only what has arrived, so that announcing a large body blocks nobody.
      if (!reserve(parser_->get().body().size())) return refuse(503, kBusy);
      if (had_header || parser_->is_done()) continue;
      if (beast::iequals(parser_->get()[beast::http::field::expect], "100-continue")) {
        head_ = "HTTP/1.1 100 Continue\r\n\r\n";
        return write(&Connection::parse);
      }
    }
    parser_->is_done() ? handle() : read(&Connection::on_read);
  }

  void handle() {
    auto message = parser_->release();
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
    request.body = std::move(message.body());
    request.address = address_;
    state_ = State::kHandling;
    set_deadline(site_->limits.handler_timeout);
    site_->handler(std::move(request),
                   [gate = site_->gate, weak = weak_from_this()](Response sent) {
                     gate->post([weak, response = std::move(sent)]() mutable {
                       const auto self = weak.lock();
                       if (self && self->state_ == State::kHandling)
                         self->send(std::move(response));
                     });
                   });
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
    keep_alive_ = false;
    send(error_response(status, reason));
  }

  void send(Response response) {
    state_ = State::kWriting;
    parser_.reset();
    release();
    reservation_ = std::move(response.reservation);
    if (!reservation_ && !reserve(response.body.size())) response = error_response(503, kBusy);
    beast::http::response_header<> header;
    header.result(static_cast<unsigned>(response.status));
    if (!response.body.empty()) header.set("Content-Type", response.content_type);
    if (response.status != 204 && response.status != 304)
      header.set("Content-Length", std::to_string(response.body.size()));
    if (!keep_alive_) header.set("Connection", "close");
    header.set("X-Content-Type-Options", "nosniff");
    for (const auto& [name, value] : response.headers) header.set(name, value);
    head_ = (std::ostringstream() << header).str();
    if (!omit_body_) body_ = std::move(response.body);
    set_deadline(site_->limits.io_timeout);
    write(&Connection::on_sent);
  }

  void on_sent() {
    std::string().swap(body_);
    release();
    if (keep_alive_) return begin_request();
    // Closing a socket with unread input resets the connection, which can discard the response.
    state_ = State::kLingering;
    set_deadline(kLinger);
    if (tls_) {
      return tls_->async_shutdown(std::bind(then(&Connection::close), std::placeholders::_1, 0));
    }
    error_code ignored;
    socket_.shutdown(tcp::socket::shutdown_send, ignored);
    discard_input();
  }

  void discard_input() { read(&Connection::discard_input); }

  tcp::socket socket_;
  std::shared_ptr<Certificate> certificate_;
  std::optional<asio::ssl::stream<tcp::socket&>> tls_;
  asio::steady_timer timer_;
  const std::shared_ptr<Site> site_;
  const std::list<Connection*>::iterator position_;
  std::string address_;
  State state_ = State::kReading;
  beast::flat_buffer input_;
  std::optional<beast::http::request_parser<beast::http::string_body>> parser_;
  std::size_t transferred_ = 0;  // by the latest read or write
  std::size_t reserved_ = 0;
  std::shared_ptr<void> reservation_;
  bool keep_alive_ = false;
  bool omit_body_ = false;
  std::string head_;
  std::string body_;
};

/// Closes the connection that has waited longest for a request, if the site is full. Returns false
/// if there is still no room.
bool make_room(Site& site) {
  if (site.connections.size() < site.limits.max_connections) return true;
  const auto waiting = std::ranges::find(site.connections, false, &Connection::has_request);
  if (waiting == site.connections.end()) return false;
  (*waiting)->close();
  return true;
}

/// Accepts the connections of one address.
class Acceptor {
 public:
  Acceptor(tcp::acceptor socket, std::function<void(tcp::socket)> serve)
      : socket_(std::move(socket)), backoff_(socket_.get_executor()), serve_(std::move(serve)) {}

  void accept() {
    socket_.async_accept([this](error_code error, tcp::socket client) {
      if (error) {
        // The process is probably out of descriptors, so an immediate retry would spin.
        backoff_.expires_after(kAcceptBackoff);
        return backoff_.async_wait([this](error_code) { accept(); });
      }
      serve_(std::move(client));
      accept();
    });
  }

 private:
  tcp::acceptor socket_;
  asio::steady_timer backoff_;
  const std::function<void(tcp::socket)> serve_;
};

int verify_mode_of(Server::ClientCertificate wanted) {
  if (wanted == Server::ClientCertificate::kIgnored) return SSL_VERIFY_NONE;
  return SSL_VERIFY_PEER |
         (wanted == Server::ClientCertificate::kRequired ? SSL_VERIFY_FAIL_IF_NO_PEER_CERT : 0);
}

/// Opens a listening socket on host:port. Throws boost::system::system_error.
tcp::acceptor bind_address(asio::io_context& io, const std::string& address) {
  const std::size_t colon = address.rfind(':');
  std::string host = address.substr(0, colon);
  if (host.starts_with('[')) host = host.substr(1, host.size() - 2);
  if (host == "*") host = "0.0.0.0";
  if (host == "localhost") host = "127.0.0.1";
  const auto endpoints =
      tcp::resolver(io).resolve(host, address.substr(colon + 1), tcp::resolver::numeric_service);
  return {io, endpoints.begin()->endpoint()};
}

}  // namespace

Result<std::shared_ptr<Certificate>> load_certificate(const std::string& certificate_file,
                                                      const std::string& key_file,
                                                      const std::string& client_ca_file) {
  const auto invalid = [](const std::string& file, std::string_view problem) {
    return Status(Code::kInvalidConfig, fmt::format("{}: {}", file, problem));
  };
  const Result<std::string> chain = read_regular_file(certificate_file, kMaxPemBytes);
  if (!chain) return invalid(certificate_file, chain.status().message());
  const Result<std::string> key = read_regular_file(key_file, kMaxPemBytes);
  if (!key) return invalid(key_file, key.status().message());
  auto certificate = std::make_shared<Certificate>();
  asio::ssl::context& context = certificate->context;
  SSL_CTX_set_min_proto_version(context.native_handle(), TLS1_2_VERSION);
  // Without a callback, OpenSSL would ask for an encrypted key's passphrase on the terminal.
  context.set_password_callback([](std::size_t, auto) { return std::string(); });
  error_code error;
  context.use_certificate_chain(asio::buffer(*chain), error);
  if (error) return invalid(certificate_file, "not a PEM certificate chain: " + error.message());
  context.use_private_key(asio::buffer(*key), asio::ssl::context::pem, error);
  if (error || SSL_CTX_check_private_key(context.native_handle()) != 1) {
    return invalid(key_file, "not the unencrypted PEM private key of " + certificate_file);
  }
  if (client_ca_file.empty()) return certificate;
  const Result<std::string> authorities = read_regular_file(client_ca_file, kMaxPemBytes);
  if (!authorities) return invalid(client_ca_file, authorities.status().message());
  context.add_certificate_authority(asio::buffer(*authorities), error);
  if (error) return invalid(client_ca_file, "not a list of PEM certificates: " + error.message());
  // Without this, OpenSSL fails a client that tries to resume a verified session.
  constexpr unsigned char kSessionContext[] = "segue";
  SSL_CTX_set_session_id_context(context.native_handle(), kSessionContext, sizeof kSessionContext);
  return certificate;
}

/// The server's thread, and the objects that only this thread uses.
struct Server::Loop {
  Loop() { gate->io = &io; }
  ~Loop() {
    {
      const std::lock_guard lock(gate->mutex);
      gate->io = nullptr;
    }
    io.stop();
    thread.join();
  }

  asio::io_context io{1};
  const std::shared_ptr<Gate> gate = std::make_shared<Gate>();
  std::shared_ptr<Certificate> certificate;
  std::vector<std::shared_ptr<Acceptor>> acceptors;
  StreamTable streams;
  std::thread thread{[this] {
    const auto keep_running = asio::make_work_guard(io);
    io.run();
  }};
};

Server::Server() = default;
Server::~Server() = default;

Server::Loop& Server::loop() {
  if (loop_ == nullptr) loop_ = std::make_unique<Loop>();
  return *loop_;
}

template <typename Serve>
Result<std::string> Server::accept_on(const std::string& address, Serve serve) {
  try {
    Loop& running = loop();
    tcp::acceptor socket = bind_address(running.io, address);
    const std::string bound = (std::ostringstream() << socket.local_endpoint()).str();
    auto acceptor = std::make_shared<Acceptor>(
        std::move(socket),
        [&running, serve](tcp::socket client) { serve(running, std::move(client)); });
    asio::post(running.io, [&running, acceptor = std::move(acceptor)] {
      running.acceptors.emplace_back(acceptor)->accept();
    });
    return bound;
  } catch (const boost::system::system_error& error) {
    return Status(Code::kInvalidConfig,
                  fmt::format("cannot listen on {}: {}", address, error.code().message()));
  }
}

Result<std::string> Server::listen(const std::string& address, const Limits& limits,
                                   Handler handler, Transport transport) {
  const auto site = std::make_shared<Site>(Site{limits, std::move(handler), nullptr});
  return accept_on(address, [site, transport](Loop& running, tcp::socket client) {
    site->gate = running.gate;
    if (!make_room(*site)) return;
    std::make_shared<Connection>(std::move(client), site)
        ->start(transport == Transport::kTls ? running.certificate : nullptr);
  });
}

Result<std::string> Server::listen_for_streams(const std::string& address, StreamHandler handler,
                                               Transport transport,
                                               ClientCertificate client_certificate) {
  return accept_on(address, [=](Loop& running, tcp::socket client) {
    error_code ignored;
    const std::string peer = client.remote_endpoint(ignored).address().to_string();
    const std::uint64_t id = ++running.streams.last_id;
    const auto stream = running.streams.open[id] =
        std::make_shared<SocketStream>(std::move(client), id, running.streams, handler);
    handler({StreamEvent::Type::kOpened, id, peer, 0,
             std::make_shared<StreamProxy>(running.gate, stream)});
    if (transport == Transport::kPlain) return;
    stream->secure({running.certificate, &running.certificate->context},
                   verify_mode_of(client_certificate));
  });
}

void Server::set_certificate(std::shared_ptr<Certificate> certificate) {
  Loop& running = loop();
  asio::post(running.io, [&running, certificate] { running.certificate = certificate; });
}

}  // namespace segue::http
