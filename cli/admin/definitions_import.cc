#include "cli/admin/definitions_import.h"

#include <fmt/format.h>

#include <future>

#include "client/operator_calls.h"
#include "common/base/utf8.h"
#include "common/definitions/import_plan.h"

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

using PendingReply = std::future<client::Result<v1::Reply>>;

/// Sends `request` about an object of `vhost`. Returns nullopt if no connection could be opened.
std::optional<PendingReply> start_request(VhostSessions& sessions, const std::string& vhost,
                                          v1::Request request, ImportOutcome& outcome) {
  // Change users and permissions over the connection that is already open. Once the first user
  // exists, a new connection would need credentials.
  const bool over_own = request.has_vhost_declare() || request.has_set_user() ||
                        request.has_set_permission() || request.has_delete_permission();
  int exit_code = 0;
  if (client::Connection* const to = sessions.in(over_own ? sessions.home() : vhost, exit_code))
    return client::call_async(to->admin(), std::move(request));
  outcome.exit_code = exit_code;
  return std::nullopt;
}

/// Waits for the cluster's answer. Returns nullopt after a fatal error.
std::optional<Status> await_answer(PendingReply& pending, ImportOutcome& outcome) {
  const auto reply = pending.get();
  if (reply) return Status();
  if (!is_fatal_error(reply.error().code))
    return Status(Code::kPreconditionFailed, reply.error().text);
  if (!outcome.failure) outcome.failure = reply.error();
  return std::nullopt;
}

void add_refusal(Console& console, const ImportOptions& options, const std::string& object,
                 const Status& reason, ImportOutcome& outcome) {
  outcome.refusals.emplace_back(object, reason.message());
  if (options.prints)
    console.write(fmt::format("refused   {}: {}\n", object, printable(reason.message())));
}

}  // namespace

void print_notes(Console& console, const std::vector<DefinitionNote>& notes) {
  for (const DefinitionNote& note : notes)
    console.write(fmt::format("{:<10}{}: {}\n", note.kind(), note.object, note.text));
}

ImportOutcome import_definitions(Console& console, VhostSessions& sessions,
                                 const Definitions& wanted, const Definitions& current,
                                 const ImportOptions& options) {
  ImportOutcome outcome;
  Importer::Listener listener;
  listener.on_refused = [&](const DefinedObject& object, const Status& reason) {
    add_refusal(console, options, object.text, reason, outcome);
  };
  listener.on_warning = [&](DefinitionNote note) {
    if (options.prints) print_notes(console, {note});
    outcome.warnings.push_back(std::move(note));
  };
  const auto send = [&](std::span<const DefinedObject* const> batch) {
    std::vector<PendingReply> sent;
    for (const DefinedObject* object : batch) {
      auto pending =
          start_request(sessions, object->vhost, request_for(object->operation), outcome);
      if (!pending) break;
      sent.push_back(std::move(*pending));
    }
    std::vector<std::optional<Status>> answers;
    for (PendingReply& pending : sent) answers.push_back(await_answer(pending, outcome));
    return answers;
  };
  Importer importer(options.update ? OnConflict::kUpdate : OnConflict::kRefuse,
                    std::move(listener));
  std::vector<DefinedObject> objects = objects_of(wanted, sessions.home());
  if (options.dry_run) {
    importer.predict(objects, current);
  } else {
    importer.run(objects, current, kImportBatch, send, [&] { return console.stop_requested(); });
  }
  outcome.counts = importer.counts();
  outcome.not_done = objects.size() - outcome.counts.total();
  return outcome;
}

void remove_objects(Console& console, VhostSessions& sessions, const std::vector<Removal>& removals,
                    const ImportOptions& options, ImportOutcome& outcome) {
  outcome.not_done += removals.size();
  for (std::size_t first = 0; first < removals.size(); first += kImportBatch) {
    if (outcome.failure || outcome.exit_code || console.stop_requested()) return;
    std::vector<PendingReply> sent;
    for (std::size_t i = first; i < std::min(first + kImportBatch, removals.size()); ++i) {
      auto pending = start_request(sessions, removals[i].vhost, removals[i].request, outcome);
      if (!pending) break;
      sent.push_back(std::move(*pending));
    }
    for (std::size_t i = 0; i < sent.size(); ++i) {
      const std::optional<Status> answer = await_answer(sent[i], outcome);
      if (!answer) continue;
      --outcome.not_done;
      if (answer->is_ok()) {
        outcome.removed.push_back(removals[first + i].text);
      } else {
        add_refusal(console, options, removals[first + i].text, *answer, outcome);
      }
    }
  }
}

}  // namespace segue::cli
