#include "cli/migration/migration.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <thread>

#include "cli/admin/definitions_import.h"
#include "cli/args/command.h"
#include "cli/terminal/exit_codes.h"
#include "common/base/checksum.h"
#include "common/base/random.h"
#include "common/base/utf8.h"
#include "common/definitions/import_notes.h"
#include "common/definitions/mqtt_sessions.h"
#include "common/names/mqtt_names.h"
#include "common/rules/queue_arguments.h"
#include "common/text/number_format.h"

namespace segue::cli {

namespace {

// The most unacknowledged messages of a queue. While following, the destination gets a backlog of
// up to two windows.
constexpr std::uint64_t kFollowWindow = 100;
constexpr std::uint64_t kMaxWindow = 1000;
// In the last step, the queues share this many unacknowledged messages, within the limits above.
constexpr std::uint64_t kSharedWindow = 20'000;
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
      source_(options_.to_rabbitmq ? static_cast<Broker&>(segue) : rabbitmq),
      destination_(options_.to_rabbitmq ? static_cast<Broker&>(rabbitmq) : segue),
      consumer_tag_(fmt::format("{}{:016x}", kMigrationTagPrefix, SystemRandom().next_u64())),
      rate_(options_.rate ? std::make_shared<PublishRate>(*options_.rate) : nullptr) {}

// ---- Definitions

Result<BrokerView> Migration::read_source() {
  SEGUE_ASSIGN_OR_RETURN(view, source_.read(options_.selection));
  if (options_.follows || options_.to_rabbitmq) leave_mqtt_sessions(view, options_.to_rabbitmq);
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
  if (options_.to_rabbitmq || options_.follows) return read_source();
  // Only the statistics tell a migration's consumer from an application's, so wait for them.
  for (const TimePoint deadline = clock_.now() + kMaxStatisticsAge;;) {
    SEGUE_ASSIGN_OR_RETURN(source, read_source());
    SEGUE_ASSIGN_OR_RETURN(is_current, recount(source));
    if (is_current || clock_.now() >= deadline || console_.stop_requested())
      return std::move(source);
    console_.wait_readable(-1, 1000);
  }
}

Result<bool> Migration::recount(BrokerView& source) {
  std::map<std::string, std::vector<ShovelRoute>> routes;  // by virtual host
  for (const auto& [key, queue] : source.topology.queues) {
    if (is_stream(queue) || !source.state(key).is_available) continue;
    const auto migrations = static_cast<std::uint32_t>(source.state(key).migration_tags.size());
    routes[key.first].push_back({.queue = key.second,
                                 .target = {},
                                 .pulls = false,
                                 .takes_messages = false,
                                 .tolerated_consumers = migrations});
  }
  ShovelGroup counters(console_);
  for (auto& [vhost, its_routes] : routes) {
    BrokerUrl url = options_.source;
    url.path = vhost;
    counters.set_routes(
        {url, url, kMigrationConnectionName, std::move(its_routes), {}, /*once=*/true});
  }
  counters.wait();
  SEGUE_RETURN_IF_ERROR(counters.failure());
  bool is_current = true;
  for (const auto& [key, counted] : counters.results()) {
    if (!counted.ready) continue;
    QueueState& state = source.queues[key];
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

ShovelRoute Migration::route_to(const std::string& queue) const {
  const std::uint64_t window =
      options_.follows ? kFollowWindow
                       : std::clamp(kSharedWindow / (queue_count_ + 1), kFollowWindow, kMaxWindow);
  return {.queue = queue,
          .target = {"", merged_queue_name(queue), /*keeps_route=*/!options_.to_rabbitmq},
          .pulls = false,
          .consumer_tag = consumer_tag_,
          .window = static_cast<std::uint16_t>(std::min(window, options_.rate.value_or(window)))};
}

ShovelRoute Migration::queue_route(const QueueState& source, const QueueState& destination,
                                   const v1::QueueDefinition& from,
                                   const v1::QueueDefinition& to) const {
  ShovelRoute route = route_to(from.name());
  route.pulls = from.auto_delete();
  // The shovel itself sees the source's consumers, and sooner than its statistics show them.
  route.takes_messages = !options_.follows || (destination.is_consumed() && !source.is_polled());
  route.tolerated_consumers = static_cast<std::uint32_t>(std::ranges::count_if(
      source.migration_tags, [&](const std::string& tag) { return tag != consumer_tag_; }));
  route.counts_cancelled_consumer = is_quorum(from) && !options_.to_rabbitmq;
  route.delivery_limit = redeliveries_of(from);
  // With a full window, no delivery can cross a cancellation and be discarded.
  if (route.counts_cancelled_consumer && route.delivery_limit <= 1) route.window = 1;

  const std::optional<std::int64_t> length = number_of(to, kMaxLength);
  const std::optional<std::int64_t> bytes = number_of(to, kMaxLengthBytes);
  // No other connection may count an exclusive queue.
  if (destination.exclusive || (!options_.follows && !length && !bytes)) return route;
  DestinationLimits& limits = route.limits.emplace();
  limits.messages = std::min<std::uint64_t>(length.value_or(UINT32_MAX), UINT32_MAX);
  if (bytes) limits.bytes = static_cast<std::uint64_t>(*bytes);
  limits.used_messages = destination.ready;
  limits.used_bytes = destination.ready_bytes;
  if (!options_.follows) return route;
  limits.follows = true;
  limits.needs_consumer = !destination.is_polled();
  limits.messages = std::clamp<std::uint64_t>(limits.messages, 1, 2 * kFollowWindow);
  route.window = std::clamp<std::uint16_t>(limits.messages / 2, 1, route.window);
  return route;
}

Result<ShovelRoute> Migration::stream_route(const Definitions::Key& key) {
  ShovelRoute route = route_to(key.second);
  // Mark each copy with its origin, so that a run in the other direction does not copy it back.
  route.target.origin = "rabbitmq/" + options_.rabbitmq_name;
  route.skipped_origin = "segue";
  if (options_.to_rabbitmq) {
    std::swap(route.target.origin, route.skipped_origin);
    route.stores_position = true;
    route.consumer_tag =
        fmt::format("{}{:016x}", kMigrationTagPrefix, xxh3_64(options_.rabbitmq_name));
  } else if (!stream_offsets_.contains(key)) {
    SEGUE_ASSIGN_OR_RETURN(last, segue_.last_copy(key, route.target.origin));
    stream_offsets_[key] = last;
  }
  route.offset = stream_offsets_[key].offset;
  route.copied_hash = stream_offsets_[key].hash;
  return route;
}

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
  keep_objects(destination.document.definitions,
               [&](std::string object) { return imported_.insert(std::move(object)).second; });
  const auto& queues = source.document.definitions.queues;
  queue_count_ = queues.size();
  std::erase_if(stream_offsets_, [&](const auto& copy) { return !queues.contains(copy.first); });
  obstacles_.clear();
  if (!options_.follows) obstacles_ = find_obstacles(source);

  const EffectiveSettings from(source.topology);
  const EffectiveSettings to(destination.topology);
  std::map<std::string, std::vector<ShovelRoute>> routes;  // by virtual host
  for (const auto& [name, vhost] : source.topology.vhosts) routes[name];
  for (const auto& [key, queue] : queues) {
    if (!source.state(key).is_available) {
      obstacles_[key] = "has no leader at the source";
      stream_offsets_.erase(key);
      continue;  // a count would be wrong, or would wait for the leader
    }
    const Definitions::Key target(key.first, merged_queue_name(key.second));
    if (!destination.queues.contains(target)) {
      obstacles_.try_emplace(key, "does not exist at the destination");
    } else if (!destination.state(target).is_available) {
      obstacles_[key] = "has no leader at the destination";
    }
    if (is_stream(queue) && !stream_offsets_.contains(key) &&
        !source.state(key).migration_tags.empty()) {
      if (printed_.insert(queue_label(key)).second)
        console_.note("segue: another run is copying " + queue_label(key) +
                      ", so this one does not");
      continue;
    }
    Result<ShovelRoute> route = is_stream(queue)
                                    ? stream_route(key)
                                    : queue_route(source.state(key), destination.state(target),
                                                  from.queue(key), to.queue(target));
    if (!route) {
      const auto& obstacle = obstacles_.try_emplace(key, route.status().message()).first->second;
      if (printed_.insert(queue_label(key) + obstacle).second)
        console_.note(fmt::format("segue: cannot copy {}: {}", queue_label(key), obstacle));
      continue;
    }
    if (target != key && route->limits) {
      // Both queues of an MQTT session fill one queue at once. The QoS 1 messages get room first.
      DestinationLimits& limits = *route->limits;
      limits.messages -= std::min(limits.messages, source.state(target).messages.value_or(0));
      if (limits.bytes != UINT64_MAX)
        limits.bytes -= std::min(limits.bytes, source.state(target).bytes);
    }
    route->takes_messages &= !obstacles_.contains(key);
    routes[key.first].push_back(*std::move(route));
  }
  if (!options_.follows) mirrors_.find_existing(source, destination);
  const Status mirrored = options_.follows ? mirrors_.update(source, destination) : Status();
  for (const auto& [key, mirror] : mirrors_.names()) {
    ShovelRoute& route = routes[key.first].emplace_back(route_to(key.second));
    route.queue = mirror;
    route.target.mandatory = false;  // the events of a subscriber that has left are of no use
  }
  for (auto& [vhost, its_routes] : routes) {
    Shovel::Options shovel{
        options_.source, options_.destination,      kMigrationConnectionName, std::move(its_routes),
        rate_,           /*once=*/!options_.follows};
    shovel.source.path = shovel.destination.path = vhost;
    // The permissions in a new virtual host may be granted only later.
    shovel.retries_login = has_started_;
    if (destination.topology.vhosts.contains(vhost)) shovels_.set_routes(std::move(shovel));
  }
  has_started_ = true;
  if (!mirrored) report_failure(mirrored);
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
  if (options_.to_rabbitmq || start < next_client_list_) return;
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
      result.problem = options_.follows ? "messages are left for a run without --follow"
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
  shovels_.wait(options_.follows ? std::function<void()>([this] { follow(); }) : nullptr);
  const bool is_interrupted = console_.stop_requested() && !options_.follows;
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
  if (exit_code != kExitOk || is_complete_) return exit_code;
  return fail(console_, "no message is left, but see the lines \"left out\" and \"refused\" above",
              kExitRefused);
}

}  // namespace segue::cli
