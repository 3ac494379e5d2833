#include "router/api/management_server.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <map>

#include "common/base/checksum.h"
#include "common/config/config_values.h"
#include "common/config/listeners.h"
#include "common/json/objects/object_json.h"
#include "common/process/descriptor_limit.h"
#include "common/sockets/connection_guard.h"
#include "common/text/host_port.h"
#include "router/api/embedded_files.h"
#include "router/api/request_guard.h"
#include "router/base/errors.h"
#include "router/base/memory_shares.h"

namespace segue::router::api {

namespace {

constexpr std::size_t kMaxApiRequests = 128;
// A request that has waited this long for a worker is refused, because its client has probably
// left.
constexpr std::chrono::seconds kMaxWaitForWorker{30};
constexpr const char* kContentSecurityPolicy =
    "default-src 'self'; img-src 'self' data:; frame-ancestors 'none'; base-uri 'none'; "
    "form-action 'none'; require-trusted-types-for 'script'";

http::Response serve_file(const http::Request& request, std::string_view name) {
  static const std::map<std::string_view, const char*> kTypes = {
      {".html", "text/html; charset=utf-8"},
      {".css", "text/css; charset=utf-8"},
      {".js", "text/javascript; charset=utf-8"},
      {".svg", "image/svg+xml"},
      {".yaml", "application/yaml"}};
  const auto file = embedded_files().find(name);
  if (file == embedded_files().end()) {
    return response_of(Status(Code::kNotFound, "no such page; the API is under /api/"));
  }
  if (request.method != "GET") return http::error_response(405, "files support only GET");
  const std::string tag = fmt::format("\"{:016x}\"", xxh3_64(file->second));
  http::Response response{304};
  if (request.header("if-none-match") != tag) {
    response = {200, std::string(file->second), kTypes.at(name.substr(name.rfind('.')))};
  }
  // The files are small enough for the limit on connections to bound their memory.
  response.reservation = std::make_shared<bool>();
  response.headers = {{"ETag", tag}, {"Cache-Control", "no-cache"}};
  return response;
}

http::Response refuse_login(const http::Request& request, std::string_view detail) {
  http::Response response = rabbitmq_error(401, "not_authorized", "Not_Authorized", detail);
  // The console has its own login form, so the browser must not show one.
  if (request.header("x-requested-with").empty()) {
    // Some tools, such as the Nagios plugins, send their password only for this realm.
    response.headers.emplace_back("WWW-Authenticate",
                                  R"(Basic realm="RabbitMQ Management", charset="UTF-8")");
  }
  return response;
}

http::Response refuse_route(const RouteMatch& match) {
  if (match.allowed_methods.empty()) {
    return response_of(
        Status(Code::kNotFound,
               "no such resource; see /api/openapi.yaml, and write the virtual host / as %2F"));
  }
  http::Response response =
      http::error_response(405, "this resource supports " + match.allowed_methods);
  response.headers.emplace_back("Allow", match.allowed_methods);
  return response;
}

/// Refuses a dry run that the route would ignore, because it would then make the change.
Status check_dry_run(const Route& route, const Url& url) {
  if (route.method == "GET") return {};
  const std::string_view path = route.path;
  const bool has_dry_run = path.starts_with("definitions") ||
                           path.ends_with("policies/{vhost}/{name}") ||
                           (route.method == "DELETE" &&
                            (path == "queues/{vhost}/{queue}" || path.ends_with("/contents")));
  for (const std::string name : {"dry_run", "dry-run", "dryrun", "dryRun"}) {
    const auto given = url.query.find(name);
    if (given == url.query.end() || given->second == "false" || (has_dry_run && name == "dry_run"))
      continue;
    return bad_request(has_dry_run
                           ? "write the parameter as dry_run=true; nothing was changed"
                           : "this request takes no dry run in its URL; nothing was changed");
  }
  return {};
}

}  // namespace

struct ManagementServer::Job {
  http::Request request;
  Url url;
  RouteMatch match;
  http::Respond respond;
  // Set after the login.
  std::shared_ptr<ApiSession> session = {};
  std::shared_ptr<RequestBudget::Charge> memory = {};
  std::string body = {};
  std::chrono::steady_clock::time_point dispatched_at = {};
};

// Connections beyond kMaxApiRequests let many clients wait for their login after a restart. Each
// can hold about 128 KiB meanwhile.
std::size_t ManagementServer::max_connections(const RouterConfig& self) {
  const std::uint64_t affordable =
      std::min(self.memory_limit >> 20, descriptors_for_connections(0) / 8);
  return std::clamp<std::size_t>(affordable, kMaxApiRequests,
                                 ConnectionGuard::kMaxPendingConnections);
}

ManagementServer::ManagementServer(const RouterConfig& self, PostToRouter post, Logger& log)
    : self_(self),
      post_(std::move(post)),
      log_(log),
      budget_(std::make_shared<RequestBudget>(kMaxApiRequests,
                                              MemoryShares{self.memory_limit}.api_bytes())) {}

void ManagementServer::start(const ClusterConfig& config, tcp::Server& server) {
  server_ = &server;
  path_prefix_ = config.http.path_prefix;
  const OauthConfig& oauth = config.oauth;
  security_policy_ = kContentSecurityPolicy;
  JsonWriter settings;
  settings.begin_object().field("oauth_enabled", !oauth.client_id.empty());
  if (!oauth.client_id.empty()) {
    // The console asks the provider for its endpoints and for tokens.
    security_policy_ += fmt::format("; connect-src 'self' {}", url_origin(oauth.issuer));
    settings.field("oauth_client_id", oauth.client_id).field("oauth_provider_url", oauth.issuer);
    settings.field("oauth_scopes", oauth.client_scopes)
        .field("oauth_resource_id", oauth.resource_server_id);
  }
  login_settings_ = settings.end_object().take();
  reload(config);
}

void ManagementServer::reload(const ClusterConfig& config) {
  std::vector<std::string> names = config.http.allowed_hosts;
  const std::string plain = listen_address(self_, "http");
  const std::string secure = listen_address(self_, "https");
  for (const std::string& address : {self_.endpoint, plain, secure}) {
    const std::string_view host = split_endpoint(address).host;
    if (!host.starts_with('*')) names.emplace_back(host);
  }
  hosts_.set(std::move(names));
}

Result<std::string> ManagementServer::listen(const std::string& address, tcp::Transport transport) {
  http::Limits limits;
  limits.max_connections = max_connections(self_);
  limits.max_body_bytes = MemoryShares{self_.memory_limit}.upload_bytes();
  const auto handler = [this](http::Request request, http::Respond respond) {
    handle(std::move(request), [send = std::move(respond),
                                policy = security_policy_](http::Response response) {
      response.headers.insert(response.headers.begin(), {{"Cache-Control", "no-store"},
                                                         {"Content-Security-Policy", policy},
                                                         {"Referrer-Policy", "same-origin"}});
      send(std::move(response));
    });
  };
  return http::listen(*server_, address, limits, handler, transport);
}

void ManagementServer::handle(http::Request request, const http::Respond& respond) {
  if (auto refusal = hosts_.refusal(request)) return respond(*std::move(refusal));
  std::string_view target = request.target;
  if (!path_prefix_.empty() && target.substr(0, target.find('?')) == path_prefix_) {
    // The console's URLs are relative, so they need the final slash.
    http::Response redirect{302};
    redirect.headers.emplace_back("Location", path_prefix_ + '/');
    return respond(std::move(redirect));
  }
  if (target.starts_with(path_prefix_ + '/')) target.remove_prefix(path_prefix_.size());
  Result<Url> url = parse_url(target);
  if (!url) return respond(response_of(url.status()));
  const std::vector<std::string>& path = url->segments;
  if (path.empty()) return respond(serve_file(request, "index.html"));
  if (path[0] != "api") return respond(serve_file(request, path.size() == 1 ? path[0] : ""));
  if (path.size() == 2 && path[1] == "openapi.yaml") return respond(serve_file(request, path[1]));
  // The console needs these settings before the login.
  if (path.size() == 2 && path[1] == "auth" && request.method == "GET")
    return respond({200, login_settings_});
  // As in RabbitMQ, this needs no login. The AMQP handshake reveals as much.
  if (path.size() == 2 && path[1] == "version" && request.method == "GET")
    return respond({200, fmt::format("\"{}\"", kRabbitMqVersion)});
  // GET is refused too, because it can be expensive, and the aliveness test declares a queue.
  if (is_cross_origin(request)) {
    return respond(http::error_response(403, "pages of other origins may not use this API"));
  }
  RouteMatch match = find_route(request.method, *url);
  if (match.route == nullptr) return respond(refuse_route(match));
  if (const Status meant = check_dry_run(*match.route, *url); !meant)
    return respond(response_of(meant));
  std::optional<Credentials> credentials = credentials_of(request);
  if (!credentials)
    return respond(
        refuse_login(request, "use Basic authentication, or a JSON Web Token with Bearer"));
  log_in(std::make_shared<Job>(Job{std::move(request), *std::move(url), std::move(match), respond}),
         *std::move(credentials));
}

// A request gets a worker only after its login, so that unauthenticated peers cannot occupy one.
void ManagementServer::log_in(const std::shared_ptr<Job>& job, Credentials credentials) {
  const auto opened = [this, job,
                       anonymous = credentials.user.empty() && credentials.password.empty()](
                          const Result<std::shared_ptr<ApiSession>>& session) {
    const Status& failure = session.status();
    if (session) {
      receive_body(job, *session);
    } else if (failure.code() == Code::kAccessRefused && failure.cause() == nullptr) {
      // A wrong password has no ErrorCause, unlike a missing role or permission.
      job->respond(refuse_login(
          job->request, anonymous ? "log in with Basic authentication" : failure.message()));
    } else {
      job->respond(response_of(failure));
    }
  };
  post_([this, job, opened, login = std::move(credentials)](SessionCore& core) {
    if (job->request.abandoned.stop_requested()) return;
    ApiSession::open(core, post_, login, job->request.abandoned, opened);
  });
}

void ManagementServer::receive_body(const std::shared_ptr<Job>& job,
                                    std::shared_ptr<ApiSession> session) {
  const auto admitted = budget_->admit(session->user_key(), session->account().administrator());
  if (!admitted) return job->respond(response_of(admitted.status()));
  job->session = std::move(session);
  job->memory = *admitted;
  job->request.accept({[job](std::size_t bytes) {
                         return bytes == 0 ? Status()
                                           : job->memory->add(bytes, "send less at once");
                       },
                       [this, job](std::string body) {
                         job->body = std::move(body);
                         dispatch(job);
                       }});
}

void ManagementServer::dispatch(const std::shared_ptr<Job>& job) {
  WorkerPool& workers = job->match.route->has_messages ? message_workers_
                        : job->request.method == "GET" ? read_workers_
                                                       : change_workers_;
  job->dispatched_at = std::chrono::steady_clock::now();
  const auto reservation =
      std::make_shared<std::pair<std::shared_ptr<void>, std::shared_ptr<void>>>(job->memory,
                                                                                in_progress_);
  // In a cluster without users, only the virtual host tells teams apart.
  std::string user = job->session->user_key();
  if (const auto vhost = job->match.parameters.find("vhost");
      user.empty() && vhost != job->match.parameters.end())
    user = vhost->second;
  workers.post(std::move(user), [this, job, reservation] {
    if (job->request.abandoned.stop_requested()) return;
    http::Response response = run(*job);
    // The handler may have removed messages, so its response must not be refused for its size.
    response.body.shrink_to_fit();
    job->memory->set(response.body.capacity());
    response.reservation = reservation;
    job->respond(std::move(response));
  });
}

http::Response ManagementServer::run(const Job& job) {
  if (std::chrono::steady_clock::now() - job.dispatched_at > kMaxWaitForWorker) {
    return http::error_response(503, "the API is busy with other requests; retry later");
  }
  ApiSession& session = *job.session;
  Call call{job.request, job.body,    job.url,       job.match.parameters,
            session,     *job.memory, vhost_totals_, shutdown_.get_token()};
  if (call.has("vhost")) {
    const Status entered =
        call["vhost"].empty() ? no_such_object("virtual host", "") : session.enter(call["vhost"]);
    if (!entered) return response_of(entered, *job.match.route);
  }
  Reply reply = job.match.route->handler(call);
  http::Response response =
      reply ? *std::move(reply) : response_of(reply.status(), *job.match.route, call["vhost"]);
  // RabbitMQ's lists are arrays, which have no place for this.
  std::string missing;
  for (const std::string& router : session.missing_routers())
    missing += (missing.empty() ? "" : ", ") + percent_encode(router);
  if (!missing.empty()) response.headers.emplace_back("Segue-Missing-Routers", missing);
  return response;
}

}  // namespace segue::router::api
