#include "cli/admin/definitions_import.h"

#include <fmt/format.h>

#include <future>
#include <set>

#include "client/operator_calls.h"
#include "common/definitions/import_plan.h"
#include "common/rules/catalog_rules.h"

namespace segue::cli {

namespace {

/// The maximum number of requests in flight.
constexpr std::size_t kImportBatch = 500;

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

/// Tries or sends the objects of a plan, and counts the results.
class Importer {
 public:
  Importer(const Definitions& current, const ImportOptions& options)
      : current_(current), options_(options) {
    for (const auto& [name, vhost] : current.vhosts) vhosts_.insert(name);
  }

  void try_out(const DefinedObject& object, TrialCatalog& trial) {
    Status status = check(object);
    if (status) status = trial.apply(object.operation);
    if (status) {
      accepted(object);
    } else {
      refused(object, status.message());
    }
  }

  /// Sends the requests of one batch together, and waits for their replies.
  void send(std::span<const DefinedObject> batch, VhostSessions& sessions) {
    std::vector<std::pair<const DefinedObject*, std::future<client::Result<v1::Reply>>>> sent;
    for (const DefinedObject& object : batch) {
      if (const Status status = check(object); !status) {
        refused(object, status.message());
        continue;
      }
      v1::Request request = request_for(object.operation);
      // Set users and permissions over the connection that is already open. Once the first user
      // exists, a new connection would need credentials.
      const bool over_own =
          request.has_vhost_declare() || request.has_set_user() || request.has_set_permission();
      int exit_code = 0;
      client::Connection* const to =
          sessions.in(over_own ? sessions.home() : object.vhost, exit_code);
      if (to == nullptr) {
        outcome.exit_code = exit_code;
        break;
      }
      sent.emplace_back(&object, client::call_async(to->admin(), std::move(request)));
    }
    for (auto& [object, future] : sent) {
      const auto reply = future.get();
      if (reply) {
        accepted(*object);
      } else if (!is_fatal_error(reply.error().code)) {
        refused(*object, reply.error().text);
      } else if (!outcome.failure) {
        outcome.failure = reply.error();
      }
    }
  }

  ImportOutcome outcome;

 private:
  /// Returns an error if `object` can be refused without contacting the cluster.
  Status check(const DefinedObject& object) const {
    const v1::CatalogOperation& operation = object.operation;
    const bool needs_vhost = !operation.has_declare_vhost() && !operation.has_set_user();
    if (needs_vhost && !vhosts_.contains(object.vhost)) {
      return Status(Code::kNotFound, fmt::format("there is no virtual host '{}'", object.vhost));
    }
    const bool replaces =
        operation.has_set_policy() || operation.has_set_user() || operation.has_set_permission();
    if (replaces && object.exists() && !options_.update) {
      return Status(
          Code::kPreconditionFailed,
          fmt::format("it already exists with different settings ({}); use --update to replace it",
                      object.difference));
    }
    if (const auto user = current_.users.find(operation.set_permission().user());
        user != current_.users.end() && refused_users_.contains(user->first)) {
      SEGUE_RETURN_IF_ERROR(check_restrictions(object, user->second));
    }
    // The router would close the connection if it could not parse the request.
    return check_nesting(operation);
  }
  void accepted(const DefinedObject& object) {
    ++(object.exists() ? outcome.changed : outcome.created);
    if (object.operation.has_declare_vhost()) vhosts_.insert(object.vhost);
  }
  void refused(const DefinedObject& object, const std::string& why) {
    if (object.operation.has_set_user()) refused_users_.insert(object.operation.set_user().name());
    outcome.refusals.emplace_back(object.text, why);
    options_.on_refusal(object.text, why);
  }

  const Definitions& current_;
  const ImportOptions& options_;
  std::set<std::string> refused_users_;
  std::set<std::string> vhosts_;  // existing virtual hosts
};

}  // namespace

void print_notes(Console& console, const std::vector<DefinitionNote>& notes) {
  for (const DefinitionNote& note : notes) {
    console.write(fmt::format("{}{}: {}\n", note.left_out ? "left out  " : "adapted   ",
                              note.object, note.text));
  }
}

ImportOutcome import_definitions(Console& console, VhostSessions& sessions,
                                 const Definitions& wanted, const Definitions& current,
                                 const ImportOptions& options) {
  const ImportPlan plan = plan_import(wanted, current, sessions.home(), options.update);
  Importer importer(current, options);
  ImportOutcome& outcome = importer.outcome;
  if (options.dry_run) {
    TrialCatalog trial(current);
    for (const DefinedObject& object : plan.objects) importer.try_out(object, trial);
  } else {
    for (const auto batch : batches_of(plan.objects, kImportBatch)) {
      if (outcome.failure || outcome.exit_code || console.stop_requested()) break;
      importer.send(batch, sessions);
    }
  }
  outcome.equal = plan.equal;
  outcome.not_done =
      plan.objects.size() - outcome.created - outcome.changed - outcome.refusals.size();
  return outcome;
}

}  // namespace segue::cli
