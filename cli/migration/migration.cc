#include "cli/migration/migration.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <thread>

#include "cli/admin/definitions_import.h"
#include "cli/args/command.h"
#include "cli/migration/topology.h"
#include "cli/terminal/exit_codes.h"
#include "common/base/random.h"
#include "common/base/utf8.h"
#include "common/definitions/import_notes.h"
#include "common/definitions/mqtt_sessions.h"
#include "common/names/mqtt_names.h"
#include "common/rules/queue_arguments.h"
#include "common/text/number_format.h"

namespace segue::cli {

namespace {

// A new auto-delete queue is not copied for this long, because its consumer may not have started.
constexpr Duration kSubscriberGrace = std::chrono::seconds(5);
constexpr Duration kMaxUpdatePause = std::chrono::seconds(10);
constexpr Duration kClientListInterval = std::chrono::seconds(5);
// RabbitMQ updates a queue's statistics every 5 seconds by default.
constexpr Duration kStatisticsInterval = std::chrono::seconds(6);
constexpr Duration kMaxStatisticsAge = std::chrono::seconds(15);

// While following, a new object is copied once this many reads have found it. A run in the other
// direction has then seen it too, and will not copy it back after its deletion.
constexpr int kReadsBeforeCopy = 3;

/// Keeps the objects for which `is_wanted` returns true. It receives a text that identifies each.
void keep_objects(Definitions& all, const std::function<bool(std::string)>& is_wanted) {
  const auto keep = [&](const char* kind, auto& objects) {
    std::erase_if(objects, [&](const auto& object) {
      return !is_wanted(fmt::format("{} {}", kind, object.first));
    });
  };
  keep("vhost", all.vhosts);
  keep("exchange", all.exchanges);
  keep("queue", all.queues);
  keep("policy", all.policies);
  keep("operator policy", all.operator_policies);
  keep("permission", all.permissions);
  // A new permission needs its user, whose topic permissions restrict it.
  std::set<std::string> permitted;
  for (const auto& [key, permission] : all.permissions) permitted.insert(permission.user());
  std::erase_if(all.users, [&](const auto& user) {
    const int topics = user.second.topic_permissions_size();
    return !is_wanted(fmt::format("user {} {}", topics, user.first)) &&
           !permitted.contains(user.first);
  });
  std::erase_if(all.bindings,
                [&](const auto& binding) { return !is_wanted(binding_identity(binding)); });
}

}  // namespace

Migration::Migration(Console& console, RabbitMqCluster& rabbitmq, SegueCluster& segue,
                     Options options)
    : console_(console),
      rabbitmq_(rabbitmq),
      segue_(segue),
      options_(std::move(options)),
      source_(options_.plan.to_rabbitmq ? static_cast<Broker&>(segue) : rabbitmq),
      destination_(options_.plan.to_rabbitmq ? static_cast<Broker&>(rabbitmq) : segue),
      rate_(options_.plan.rate ? std::make_shared<PublishRate>(*options_.plan.rate) : nullptr) {
  options_.plan.consumer_tag =
      fmt::format("{}{:016x}", kMigrationTagPrefix, SystemRandom().next_u64());
}

// ---- Definitions

Result<BrokerView> Migration::read_source() {
  SEGUE_ASSIGN_OR_RETURN(view, source_.read(options_.selection));
  if (options_.plan.follows || options_.plan.to_rabbitmq)
    leave_mqtt_sessions(view, options_.plan.to_rabbitmq);
  add_behavior_notes(view.document, options_.segue_status, "/");
  return std::move(view);
}

Definitions Migration::definitions_to_import(const BrokerView& source) {
  Definitions definitions = needed_definitions(source);
  const TimePoint now = clock_.now();
  std::map<Definitions::Key, TimePoint> idle_since;
  remove_queues(definitions, [&](const auto& key, const v1::QueueDefinition& queue) {
    if (is_mqtt_session_queue(key.second)) return source.state(key).consumers > 0;
    if (!queue.auto_delete()) return false;
    if (source.state(key).consumers > 0) return true;
    const TimePoint since =
        idle_since_ ? idle_since_->try_emplace(key, now).first->second : now - kSubscriberGrace;
    idle_since[key] = since;
    return now - since < kSubscriberGrace;
  });
  idle_since_ = std::move(idle_since);
  merge_mqtt_sessions(definitions);
  return definitions;
}

Result<BrokerView> Migration::read_current_source() {
  if (options_.plan.to_rabbitmq || options_.plan.follows) return read_source();
  // Only the statistics tell a migration's consumer from an application's, so wait for them.
  for (const TimePoint deadline = clock_.now() + kMaxStatisticsAge;;) {
    SEGUE_ASSIGN_OR_RETURN(source, read_source());
    SEGUE_ASSIGN_OR_RETURN(is_current, recount(source, options_.source));
    if (is_current || clock_.now() >= deadline || console_.stop_requested())
      return std::move(source);
    console_.wait_readable(-1, 1000);
  }
}

Result<bool> Migration::recount(BrokerView& view, const BrokerUrl& url) {
  std::map<std::string, std::vector<ShovelRoute>> routes;  // by virtual host
  for (const auto& [key, queue] : view.topology.queues) {
    if (is_stream(queue) || !view.state(key).is_available) continue;
    const auto migrations = static_cast<std::uint32_t>(view.state(key).migration_tags.size());
    routes[key.first].push_back({.queue = key.second,
                                 .target = {},
                                 .pulls = false,
                                 .takes_messages = false,
                                 .tolerated_consumers = migrations});
  }
  ShovelGroup counters(console_);
  for (auto& [vhost, its_routes] : routes) {
    BrokerUrl in_vhost = url;
    in_vhost.path = vhost;
    counters.set_routes(
        {in_vhost, in_vhost, kMigrationConnectionName, std::move(its_routes), {}, /*once=*/true});
  }
  counters.wait();
  SEGUE_RETURN_IF_ERROR(counters.failure());
  bool is_current = true;
  for (const auto& [key, counted] : counters.results()) {
    if (!counted.ready) continue;
    QueueState& state = view.queues[key];
    is_current &= state.consumers > 0 || counted.other_consumers == 0;
    state.consumers = std::max(state.consumers, counted.other_consumers);
    state.messages = std::max(state.messages, counted.ready);
  }
  return is_current;
}

void Migration::print_new(const std::vector<DefinitionNote>& notes) {
  for (const DefinitionNote& note : notes) {
    if (printed_.insert(note.object + note.text).second) print_notes(console_, {note});
    is_complete_ &= !note.left_out;
  }
  console_.flush();
}

void Migration::print_import(const Imported& imported, bool dry_run) {
  print_new(imported.notes);
  for (const auto& [object, reason] : imported.refusals)
    console_.write(fmt::format("refused   {}: {}\n", object, printable(reason)));
  is_complete_ &= dry_run || imported.refusals.empty();
  console_.write(fmt::format("definitions: {} {}, {} existing, {} refused\n",
                             grouped(imported.created), dry_run ? "to create" : "created",
                             grouped(imported.existing), grouped(imported.refusals.size())));
  console_.flush();
}

Status Migration::import_new(Definitions definitions) {
  std::set<std::string> added;
  std::map<std::string, int> reads;
  keep_objects(definitions, [&](std::string object) {
    if (imported_.contains(object)) return false;
    const int count = reads[object] = reads_[object] + 1;
    if (!imported_.empty() && count < kReadsBeforeCopy) return false;
    added.insert(std::move(object));
    return true;
  });
  reads_ = std::move(reads);
  if (added.empty()) return {};
  SEGUE_ASSIGN_OR_RETURN(imported, destination_.import(definitions, /*dry_run=*/false));
  if (imported_.empty() || imported.created > 0 || !imported.refusals.empty())
    print_import(imported, /*dry_run=*/false);
  imported_.merge(added);
  return {};
}

// ---- Routes

Status Migration::update() {
  const TimePoint start = clock_.now();
  SEGUE_ASSIGN_OR_RETURN(source, read_current_source());
  const Duration source_time = clock_.now() - start;
  print_new(source.document.notes);
  SEGUE_RETURN_IF_ERROR(import_new(definitions_to_import(source)));
  const TimePoint imported_at = clock_.now();
  SEGUE_ASSIGN_OR_RETURN(destination, destination_.read(options_.selection));
  // Leave a large broker twice as much time for other work, but a stall must not cause a long
  // pause.
  const Duration reading = source_time + (clock_.now() - imported_at);
  next_update_ = clock_.now() + std::min(2 * reading, kMaxUpdatePause);
  Definitions listed = destination.document.definitions;
  keep_objects(listed,
               [&](std::string object) { return imported_.insert(std::move(object)).second; });
  for (const Definitions::Key& stream : streams_to_start(source, memory_)) {
    // When going back, Segue stores the position itself.
    memory_.streams.emplace(stream, options_.plan.to_rabbitmq
                                        ? Result<LastCopy>(LastCopy())
                                        : segue_.last_copy(stream, rabbitmq_origin(options_.plan)));
  }
  carry_out(plan_migration(options_.plan, source, destination, memory_, clock_.now()));
  return {};
}

void Migration::carry_out(MigrationPlan plan) {
  memory_ = std::move(plan.memory);
  obstacles_ = std::move(plan.obstacles);
  for (const std::string& note : plan.notes) {
    if (printed_.insert(note).second) console_.note("segue: " + note);
  }
  const Status changed = change_source(plan.at_source);
  for (auto& [vhost, routes] : plan.routes) {
    Shovel::Options shovel{.source = options_.source,
                           .destination = options_.destination,
                           .name = kMigrationConnectionName,
                           .routes = std::move(routes),
                           .rate = rate_,
                           .once = !options_.plan.follows,
                           // The permissions in a new virtual host may be granted only later.
                           .retries_login = has_started_};
    shovel.source.path = shovel.destination.path = vhost;
    shovels_.set_routes(std::move(shovel));
  }
  has_started_ = true;
  if (!changed) report_failure(changed);
  for (const Definitions::Key& exchange : plan.exchanges_to_delete) {
    if (const Status deleted = rabbitmq_.delete_exchange(exchange); !deleted)
      return report_failure(deleted);
  }
}

Status Migration::change_source(const CollectorPlan& plan) {
  for (const v1::BindingDefinition& binding : plan.to_unbind)
    SEGUE_RETURN_IF_ERROR(source_.unbind(binding));
  Imported imported;
  if (!plan.to_create.queues.empty() || !plan.to_create.bindings.empty()) {
    SEGUE_ASSIGN_OR_RETURN(created, source_.import(plan.to_create, /*dry_run=*/false));
    imported = std::move(created);
  }
  for (const Definitions::Key& mirror : plan.mirrors_to_delete)
    SEGUE_RETURN_IF_ERROR(source_.delete_queue(mirror, Broker::Deletion::kAlways));
  // Ignore a refusal. The queue has then just received a job or a consumer, and must stay.
  for (const Definitions::Key& placeholder : plan.placeholders_to_delete)
    (void)source_.delete_queue(placeholder, Broker::Deletion::kIfEmptyAndUnused);
  if (imported.refusals.empty()) return {};
  const auto& [object, reason] = imported.refusals.front();
  return Status(Code::kPreconditionFailed,
                fmt::format("a consumer that has moved misses messages, because the source refused "
                            "the {}: {}",
                            object, printable(reason)));
}

Status Migration::delete_private_exchanges() {
  SEGUE_ASSIGN_OR_RETURN(view, rabbitmq_.read(options_.selection));
  std::set<Definitions::Key> queues;
  for (const auto& [exchange, queue] : view.private_exchanges)
    queues.emplace(exchange.first, queue);
  remove_queues(view.topology, [&](const auto& key, const auto&) { return !queues.contains(key); });
  // The statistics may not show the messages that have just been moved.
  SEGUE_RETURN_IF_ERROR(
      recount(view, options_.plan.to_rabbitmq ? options_.destination : options_.source).status());
  const std::vector<Definitions::Key> unused = unused_private_exchanges(view);
  for (const Definitions::Key& exchange : unused)
    SEGUE_RETURN_IF_ERROR(rabbitmq_.delete_exchange(exchange));
  if (const std::size_t kept = view.private_exchanges.size() - unused.size(); kept > 0) {
    console_.note(fmt::format(
        "segue: RabbitMQ keeps {} named QUEUE{}EXCHANGE, to which applications may publish "
        "retries; delete each one when the moved messages of its queue have been processed",
        counted(kept, "exchange"), kPrivateExchangeInfix));
  }
  return {};
}

// ---- Running

void Migration::report_failure(const Status& failure) {
  if (std::exchange(last_failure_, failure.message()) != failure.message())
    console_.note("segue: " + failure.message() + "; retrying");
}

void Migration::follow() {
  const TimePoint start = clock_.now();
  if (start < next_update_) return;
  const Status updated = update();
  if (console_.stop_requested()) return;
  if (!updated) report_failure(updated);
  if (options_.plan.to_rabbitmq || start < next_client_list_) return;
  next_client_list_ = start + kClientListInterval;
  const auto clients = rabbitmq_.clients(options_.selection);
  if (!clients || std::exchange(listed_clients_, *clients) == *clients) return;
  console_.note(
      clients->empty()
          ? "segue: no client is connected to RabbitMQ; press Ctrl-C when none will return"
          : "segue: still on RabbitMQ:");
  for (const RabbitMqCluster::Client& client : *clients) console_.note("  " + client.label);
}

bool Migration::check_results(const BrokerView& source, ShovelGroup::Results& results) const {
  std::erase_if(results, [](const auto& row) {
    return row.first.second.starts_with(kMirrorPrefix) && row.second.problem.empty();
  });
  bool is_final = true;
  for (const auto& [key, queue] : source.document.definitions.queues) {
    if (is_stream(queue) && !results.contains(key) && !source.state(key).migration_tags.empty())
      continue;  // another run is copying it
    ShovelProgress& result = results.try_emplace(key, ShovelProgress{key.second}).first->second;
    QueueState state = is_stream(queue) ? QueueState() : source.state(key);
    // The shovel's count is newer than the statistics.
    if (result.ready && !is_stream(queue)) state.consumers = result.other_consumers;
    if (!result.problem.empty()) continue;
    if (const auto obstacle = obstacles_.find(key); obstacle != obstacles_.end()) {
      result.problem = "skipped: " + obstacle->second;
    } else if (state.is_consumed()) {
      result.problem = consumers_text(state);
    } else if (!result.ready) {
      result.problem = "was not counted; run the command again";
    } else if (result.ready > 0u || result.refused > 0) {
      result.problem = options_.plan.follows
                           ? "messages are left for a run without --follow"
                           : "messages have arrived meanwhile; run the command again";
    } else if (!state.is_available || state.messages != 0u) {
      // A queue without a leader counts as empty, and no count includes unacknowledged messages.
      result.ready = state.is_available ? state.messages : std::nullopt;
      result.problem = result.ready
                           ? "the source's statistics show unacknowledged or delayed messages"
                           : "has no leader at the source, or no statistics";
      is_final = false;
    }
    if (!source.state(key).is_available) result.ready.reset();
  }
  return is_final;
}

Result<int> Migration::run() {
  const TimePoint started = clock_.now();
  SEGUE_RETURN_IF_ERROR(update());
  shovels_.wait(options_.plan.follows ? std::function<void()>([this] { follow(); }) : nullptr);
  const bool is_interrupted = console_.stop_requested() && !options_.plan.follows;
  ShovelGroup::Results results;
  for (const TimePoint deadline = clock_.now() + kMaxStatisticsAge;;) {
    results = shovels_.results();
    const Result<BrokerView> source = read_source();
    if (!source) {
      shovels_.print_results(results);
      return Status(source.status().code(),
                    "cannot check what is left: " + source.status().message());
    }
    // Statistics from before the start could lack a message that a client has just fetched.
    const bool is_recent =
        !options_.statistics_lag || clock_.now() - started >= kStatisticsInterval;
    if ((check_results(*source, results) && is_recent) || is_interrupted || console_.stop_again() ||
        clock_.now() >= deadline)
      break;
    console_.progress("waiting for the source's statistics");
    std::this_thread::sleep_for(std::chrono::milliseconds(500));
  }
  console_.end_progress();
  const int exit_code = shovels_.print_results(results);
  if (is_interrupted) return kExitInterrupted;
  if (!options_.plan.follows) {
    if (const Status deleted = delete_private_exchanges(); !deleted)
      console_.note("segue: warning: cannot delete the unused exchanges: " + deleted.message());
  }
  if (exit_code != kExitOk || is_complete_) return exit_code;
  return fail(console_, "no message is left, but see the lines \"left out\" and \"refused\" above",
              kExitRefused);
}

}  // namespace segue::cli
