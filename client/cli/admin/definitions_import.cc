#include "client/cli/admin/definitions_import.h"

#include <fmt/core.h>

#include <future>
#include <limits>
#include <memory>

#include "client/cli/terminal/table_output.h"
#include "client/wire/convert.h"
#include "common/base/random.h"
#include "common/rules/catalog_rules.h"
#include "common/rules/queue_arguments.h"

namespace segue::cli {

namespace {

/// The maximum number of requests in flight.
constexpr std::size_t kWindow = 500;

template <typename Reply>
std::function<client::Status()> waiting_for(std::future<Reply> future) {
  auto reply = std::make_shared<std::future<Reply>>(std::move(future));
  return [reply]() -> client::Status {
    const Reply got = reply->get();
    if (!got) return got.error();
    return {};
  };
}

/// Returns the import phase in which `operation` runs. Each phase completes before the next starts,
/// so that dependencies are created first. Administrators precede other users, because a cluster's
/// first user must be an administrator.
int phase_of(const v1::CatalogOperation& operation) {
  if (operation.has_declare_vhost()) return 0;
  if (operation.has_set_permission()) return 5;
  if (operation.has_set_user()) return operation.set_user().administrator() ? 3 : 4;
  return operation.has_bind() ? 2 : 1;
}

/// Returns true if the import should stop, because later requests would fail with this error too.
bool is_fatal_error(client::ErrorCode code) {
  using enum client::ErrorCode;
  switch (code) {
    case kConnectionForced:
    case kFrameError:
    case kChannelError:
    case kInternalError:
    case kShardUnavailable:
    case kStaleEpoch:
    case kCatalogUnavailable:
    case kTimeout:
    case kClosed:
    case kDisconnected:
      return true;
    default:
      return false;
  }
}

client::VhostOptions options_of(const v1::VhostDefinition& vhost) {
  client::VhostOptions options;
  if (vhost.has_max_queues()) options.max_queues = vhost.max_queues();
  if (vhost.has_max_sessions()) options.max_sessions = vhost.max_sessions();
  if (vhost.has_max_bytes()) options.max_bytes = vhost.max_bytes();
  const auto type = vhost.metadata().fields().find(kDefaultQueueType);
  if (type != vhost.metadata().fields().end())
    options.default_queue_type = type->second.string_value();
  if (vhost.has_max_exchanges()) options.max_exchanges = vhost.max_exchanges();
  if (vhost.has_max_bindings()) options.max_bindings = vhost.max_bindings();
  return options;
}

client::ExchangeOptions options_of(const v1::ExchangeDefinition& exchange) {
  client::ExchangeOptions options;
  options.type = exchange.type();
  options.durable = exchange.durable();
  options.auto_delete = exchange.auto_delete();
  options.internal = exchange.internal();
  options.arguments = client::from_wire(exchange.arguments());
  return options;
}

client::QueueOptions options_of(const v1::QueueDefinition& queue) {
  client::QueueOptions options;
  options.durable = queue.durable();
  options.auto_delete = queue.auto_delete();
  options.arguments = client::from_wire(queue.arguments());
  return options;
}

client::Error refusal(std::string text) {
  client::Error error;
  error.code = client::ErrorCode::kPreconditionFailed;
  error.text = std::move(text);
  return error;
}

}  // namespace

void DefinitionsImport::plan(const Definitions& wanted, const Definitions& current) {
  catalog_ = catalog_of(current);
  for (const auto& [name, vhost] : current.vhosts) vhosts_.insert(name);
  for (DefinedObject& object : objects_of(wanted, sessions_.home())) {
    Compared compared = compare(object, catalog_);
    if (compared.password_unknown && options_.update) {
      jobs_.push_back({std::move(object), "password_hash may differ"});
    } else if (compared.state == Compared::State::kEqual) {
      ++equal_;
    } else {
      jobs_.push_back({std::move(object), std::move(compared.difference)});
    }
  }
}

bool DefinitionsImport::stopped() const {
  return failure_ || exit_code_ || console_.stop_requested();
}

void DefinitionsImport::run(
    const std::function<void(const std::string& object, const std::string& why)>& on_refusal) {
  on_refusal_ = on_refusal;
  if (options_.dry_run) return dry_run();
  std::deque<std::pair<const Job*, Reply>> waiting;
  const auto finish_one = [&] {
    const auto [job, wait] = std::move(waiting.front());
    waiting.pop_front();
    finished(*job, wait());
  };
  int phase = 0;
  for (const Job& job : jobs_) {
    if (stopped()) break;
    if (std::exchange(phase, phase_of(job.wanted.operation)) != phase) {
      while (!waiting.empty()) finish_one();
    }
    if (waiting.size() >= kWindow) finish_one();
    if (const auto refused = check_locally(job)) {
      finished(job, *refused);
    } else if (auto reply = send(job)) {
      waiting.emplace_back(&job, std::move(*reply));
    }
  }
  while (!waiting.empty()) finish_one();
}

void DefinitionsImport::dry_run() {
  SystemRandom random;
  CatalogRules rules(std::numeric_limits<std::uint32_t>::max(), random);
  v1::CatalogEntry entry;
  entry.add_changes()->mutable_cluster_created()->set_shard_count(1);
  const auto apply = [&] {
    entry.set_index(catalog_.index().value + 1);
    catalog_.apply(entry);
    entry.Clear();
  };
  apply();
  for (const Job& job : jobs_) {
    if (const auto refused = check_locally(job)) {
      finished(job, *refused);
      continue;
    }
    v1::CatalogOperation operation = job.wanted.operation;
    if (operation.has_declare_vhost() && job.exists()) {
      operation.mutable_declare_vhost()->set_update(options_.update);
    }
    if (operation.has_declare_queue()) {
      operation.mutable_declare_queue()->set_update(options_.update);
    }
    CatalogDecision decision = rules.decide(catalog_, operation);
    for (v1::CatalogChange& change : decision.changes) *entry.add_changes() = std::move(change);
    apply();
    finished(job, decision.status.is_ok() ? client::Status() : refusal(decision.status.message()));
  }
}

std::optional<client::Error> DefinitionsImport::check_locally(const Job& job) const {
  const v1::CatalogOperation& operation = job.wanted.operation;
  if (operation.has_declare_vhost()) return std::nullopt;
  if (!operation.has_set_user() && !vhosts_.contains(job.wanted.vhost)) {
    return refusal(fmt::format("there is no virtual host '{}'", job.wanted.vhost));
  }
  const bool replaces =
      operation.has_set_policy() || operation.has_set_user() || operation.has_set_permission();
  if (replaces && job.exists() && !options_.update) {
    return refusal(
        fmt::format("it already exists with different settings ({}); use --update to replace it",
                    job.difference));
  }
  return std::nullopt;
}

std::optional<DefinitionsImport::Reply> DefinitionsImport::send(const Job& job) {
  const v1::CatalogOperation& operation = job.wanted.operation;
  if (operation.has_declare_vhost()) {
    const v1::VhostDefinition& vhost = operation.declare_vhost().vhost();
    client::VhostOptions options = options_of(vhost);
    options.update = job.exists() ? options_.update : operation.declare_vhost().update();
    return waiting_for(sessions_.own().admin().declare_vhost_async(vhost.name(), options));
  }
  // Set users and permissions over the connection that is already open. Once the first user exists,
  // a new connection would need credentials.
  if (operation.has_set_user()) {
    const v1::UserChange& user = operation.set_user();
    client::UserOptions options;
    options.password_hash = user.password_hash();
    options.administrator = user.administrator();
    options.tags.emplace(user.tags().tags().begin(), user.tags().tags().end());
    options.max_connections = user.max_connections();
    options.max_channels = user.max_channels();
    return waiting_for(sessions_.own().admin().set_user_async(user.name(), options));
  }
  if (operation.has_set_permission()) {
    const v1::PermissionDefinition& permission = operation.set_permission();
    return waiting_for(sessions_.own().admin().set_permission_async(
        permission.user(), {permission.configure(), permission.write(), permission.read()},
        permission.vhost()));
  }
  int exit_code = 0;
  client::Connection* const connection = sessions_.in(job.wanted.vhost, exit_code);
  if (connection == nullptr) {
    exit_code_ = exit_code;
    return std::nullopt;
  }
  client::Admin& admin = connection->admin();
  if (operation.has_declare_exchange()) {
    const v1::ExchangeDefinition& exchange = operation.declare_exchange().exchange();
    return waiting_for(admin.declare_exchange_async(exchange.name(), options_of(exchange)));
  }
  if (operation.has_declare_queue()) {
    const v1::QueueDefinition& queue = operation.declare_queue().queue();
    client::QueueOptions options = options_of(queue);
    options.update = options_.update;
    return waiting_for(admin.declare_queue_async(queue.name(), options));
  }
  if (operation.has_set_policy()) {
    return waiting_for(admin.set_policy_async(client::from_wire(operation.set_policy())));
  }
  const v1::BindingDefinition& binding = operation.bind();
  return waiting_for(
      admin.bind_async({binding.exchange(), binding.queue(), binding.routing_key(),
                        client::from_wire(binding.arguments()), binding.to_exchange()}));
}

void DefinitionsImport::finished(const Job& job, const client::Status& status) {
  if (status) {
    ++(job.exists() ? changed_ : created_);
    if (job.wanted.operation.has_declare_vhost()) vhosts_.insert(job.wanted.vhost);
  } else if (!is_fatal_error(status.error().code)) {
    refusals_.emplace_back(job.wanted.text, status.error().text);
    on_refusal_(job.wanted.text, status.error().text);
  } else if (!failure_) {
    failure_ = status.error();
  }
}

}  // namespace segue::cli
