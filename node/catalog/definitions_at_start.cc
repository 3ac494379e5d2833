#include "node/catalog/definitions_at_start.h"

#include <algorithm>
#include <set>
#include <utility>

#include "common/definitions/import_plan.h"
#include "common/rules/catalog_checks.h"

namespace segue::node {
namespace {

// These limits bound the work per loop iteration and the number of uncommitted operations.
constexpr std::size_t kDefinitionsPerIteration = 500;
constexpr std::size_t kMaxDefinitionsInFlight = 5000;
constexpr Duration kMinDefinitionsBackoff = std::chrono::seconds(1);
constexpr Duration kMaxDefinitionsBackoff = std::chrono::seconds(30);

void log_note(Logger& log, const std::string& path, const DefinitionNote& note) {
  const bool is_alert = note.alert != DefinitionNote::Alert::kNone;
  const char* event = is_alert ? "definition_warning" : "definition_adapted";
  if (note.left_out) event = "definition_skipped";
  log.log(note.left_out || is_alert ? LogLevel::kWarn : LogLevel::kInfo, event,
          {{"document", path}, {"object", note.object}, {"detail", note.text}});
}

/// Reorders the objects of several documents, because one may depend on an object in a later file.
template <typename Object>
void order_across_documents(std::vector<Object>& objects) {
  // A cluster's first user must be an administrator. Of two users with one name, the first counts.
  std::set<std::string> names;
  const auto administrator = std::ranges::find_if(objects, [&](const Object& object) {
    const v1::UserChange& user = object.wanted.operation.set_user();
    return names.insert(user.name()).second && user.administrator() && !user.remove_password();
  });
  if (administrator != objects.end())
    std::rotate(objects.begin(), administrator, administrator + 1);
  std::ranges::stable_sort(objects, {}, [](const Object& object) {
    const v1::CatalogOperation& operation = object.wanted.operation;
    if (operation.has_declare_vhost()) return 0;
    return operation.has_bind() || operation.has_set_permission() ? 2 : 1;
  });
}

}  // namespace

Result<std::vector<DefinitionsDocument>> load_definitions_documents(
    const std::vector<std::string>& paths, std::vector<DefinitionsDocument> documents) {
  for (const std::string& path : paths) {
    SEGUE_ASSIGN_OR_RETURN(read, load_definitions(path));
    documents.push_back({path, std::move(read)});
  }
  struct Object {
    DefinedObject wanted;
    const std::string* path;
  };
  std::vector<Object> objects;
  for (const DefinitionsDocument& document : documents) {
    for (DefinedObject& object : objects_of(document.read.definitions, std::string(kDefaultVhost)))
      objects.push_back({std::move(object), &document.path});
  }
  order_across_documents(objects);
  TrialCatalog trial;
  for (const auto& [object, path] : objects) {
    const Status valid = trial.apply(object.operation);
    // These two errors depend on the state of the real cluster, which may accept the object.
    if (valid || valid.code() == Code::kNotFound || valid.code() == Code::kResourceError) continue;
    const bool default_vhost = object.vhost.empty() || object.vhost == kDefaultVhost;
    return Status(
        Code::kInvalidConfig,
        *path + ": " + valid.message() +
            (default_vhost ? "" : " (in virtual host " + quoted_name(object.vhost) + ")"));
  }
  return documents;
}

DefinitionsAtStart::DefinitionsAtStart(std::vector<DefinitionsDocument> documents,
                                       CatalogLeader& leader, Logger& log)
    : leader_(leader), log_(log) {
  for (DefinitionsDocument& document : documents) {
    if (document.only_without_users && leader_.proposed_state().users().count() > 0) continue;
    for (const DefinitionNote& note : document.read.notes) log_note(log_, document.path, note);
    for (DefinedObject& object :
         objects_of(std::exchange(document.read.definitions, {}), std::string(kDefaultVhost))) {
      objects_.push_back({std::move(object), paths_.size()});
    }
    importers_.emplace_back(OnConflict::kKeep, listener_for(document.path));
    paths_.push_back(std::move(document.path));
  }
  order_across_documents(objects_);
  failed_ = objects_.size();
}

Importer::Listener DefinitionsAtStart::listener_for(const std::string& path) {
  Importer::Listener listener;
  listener.on_kept = [this, path](const DefinedObject& object) {
    log_.warn("definition_differs", {{"document", path},
                                     {"object", object.text},
                                     {"difference", object.difference},
                                     {"detail", "the existing object is unchanged"}});
  };
  listener.on_refused = [this, path](const DefinedObject& object, const Status& reason) {
    log_.warn("definition_refused",
              {{"document", path}, {"object", object.text}, {"reason", reason}});
  };
  listener.on_warning = [this, path](const DefinitionNote& note) { log_note(log_, path, note); };
  return listener;
}

void DefinitionsAtStart::step(TimePoint now) {
  if (state_ == State::kDone) return;
  // Finish interrupted virtual host deletions first, since a document may recreate the host.
  if (leader_.has_pending_work()) return;
  if (state_ == State::kWaiting) {
    if (now < retry_at_) return;
    state_ = State::kSubmitting;
  }
  for (std::size_t examined = 0; examined < kDefinitionsPerIteration && can_submit(); ++examined) {
    submit(next_);
    // Comparing a password takes as long as a loop iteration should.
    if (!objects_[next_++].wanted.password.empty()) break;
  }
  if (in_flight_ > 0) return;
  if (failed_ < objects_.size()) return schedule_retry(now);
  if (next_ >= objects_.size()) finish();
}

bool DefinitionsAtStart::can_submit() const {
  // Stop at a failure, because later objects may depend on the failed one.
  return next_ < objects_.size() && in_flight_ < kMaxDefinitionsInFlight &&
         failed_ == objects_.size() && !leader_.is_busy();
}

void DefinitionsAtStart::submit(std::size_t number) {
  Object& object = objects_[number];
  if (object.outcome != Outcome::kPending) return;
  Importer& importer = importers_[object.document];
  if (importer.prepare(object.wanted, leader_.proposed_state())) {
    object.outcome = Outcome::kSubmitted;
    ++in_flight_;
    const Status allowed = leader_.submit(
        object.wanted.operation,
        [this, number](const v1::CatalogOutcome& outcome) { on_reply(number, outcome); });
    if (allowed) return;
    importer.record(object.wanted, allowed);
  }
  object.outcome = Outcome::kFinished;
}

void DefinitionsAtStart::on_reply(std::size_t number, const v1::CatalogOutcome& outcome) {
  Object& object = objects_[number];
  --in_flight_;
  // If the leader refused the operation immediately, submit() has already handled that.
  if (object.outcome == Outcome::kFinished) return;
  if (!outcome.has_error()) {
    importers_[object.document].record(object.wanted, {});
    object.outcome = Outcome::kFinished;
  } else {
    object.outcome = Outcome::kPending;
    if (number < failed_) failure_reason_ = outcome.error().text();
    failed_ = std::min(failed_, number);
  }
}

void DefinitionsAtStart::schedule_retry(TimePoint now) {
  const Object& object = objects_[failed_];
  const auto open = std::count_if(objects_.begin(), objects_.end(), [](const Object& one) {
    return one.outcome == Outcome::kPending;
  });
  log_.warn("definitions_deferred", {{"document", paths_[object.document]},
                                     {"object", object.wanted.text},
                                     {"objects", std::int64_t{open}},
                                     {"reason", failure_reason_},
                                     {"detail", "retrying until the object can be created"}});
  first_pass_ = false;
  next_ = std::exchange(failed_, objects_.size());
  backoff_ = backoff_ == Duration() ? kMinDefinitionsBackoff
                                    : std::min<Duration>(backoff_ * 2, kMaxDefinitionsBackoff);
  retry_at_ = now + backoff_;
  state_ = State::kWaiting;
}

void DefinitionsAtStart::finish() {
  for (std::size_t document = 0; document < paths_.size(); ++document) {
    const ImportCounts& counts = importers_[document].counts();
    log_.info("definitions_applied", {{"document", paths_[document]},
                                      {"created", std::uint64_t{counts.created}},
                                      {"equal", std::uint64_t{counts.equal}},
                                      {"different", std::uint64_t{counts.kept}},
                                      {"refused", std::uint64_t{counts.refused}}});
  }
  state_ = State::kDone;
  first_pass_ = false;
  objects_ = {};
  failed_ = 0;
}

}  // namespace segue::node
