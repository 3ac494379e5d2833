#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "common/base/clock.h"
#include "common/base/status.h"
#include "common/definitions/definitions.h"
#include "common/definitions/importer.h"
#include "common/process/logging.h"
#include "node/catalog/catalog_leader.h"
#include "node/catalog/last_start/last_start.h"

namespace segue::node {

/// Reads the files and validates them as far as possible without a cluster, so that invalid objects
/// are found before any is created. Returns INVALID_CONFIG with the file and object names.
/// The files are appended to `documents`, which are validated too.
Result<std::vector<DefinitionsDocument>> load_definitions_documents(
    const std::vector<std::string>& paths, std::vector<DefinitionsDocument> documents = {});

/// Applies definitions files after a node has started. Updates the users, permissions, policies and
/// limits that have changed since the node's last start, unless their version is the one last
/// applied. Leaves other existing objects unchanged, so that a restart does not undo an operator's
/// change. Handles a bounded number per loop iteration and retries with backoff if the disk is
/// full. Does no I/O. Reactor thread only.
class DefinitionsAtStart {
 public:
  /// Sends an operation to the catalog leader, and passes its outcome to the callback later.
  using Submit = std::function<void(const v1::CatalogOperation&, CatalogLeader::Reply)>;

  /// Examines every object for a new `leader`. Also creates the missing ones, and warns of those
  /// that differ. The references, except `documents`, must outlive this object. Once this object is
  /// destroyed, `leader` must not run the reply callbacks that it registered.
  DefinitionsAtStart(const std::vector<DefinitionsDocument>& documents, LastStart& last_start,
                     CatalogLeader& leader, Logger& log);
  /// Examines only the changed objects, on any node. Call step() only while `catalog` is current.
  DefinitionsAtStart(const std::vector<DefinitionsDocument>& documents, LastStart& last_start,
                     const CatalogState& catalog, Submit submit, Logger& log);

  /// Submits the next few objects. Call once per loop iteration, before the leader's
  /// end_iteration().
  void step(TimePoint now);
  bool is_done() const { return state_ == State::kDone; }
  /// Returns true if step() can make progress without waiting.
  bool has_pending_work() const {
    return state_ == State::kSubmitting && (can_submit() || in_flight_ == 0);
  }
  /// Returns true while the catalog must not be sent to routers and other nodes, because the
  /// definitions are only partly applied. Becomes false when all objects are processed, or when a
  /// log write fails.
  bool defers_feed() const { return first_pass_; }

 private:
  enum class State : std::uint8_t { kSubmitting, kWaiting, kDone };
  enum class Outcome : std::uint8_t { kPending, kSubmitted, kFinished };
  struct Object {
    DefinedObject wanted;
    std::size_t document;
    Outcome outcome = Outcome::kPending;
  };

  void add_documents(const std::vector<DefinitionsDocument>& documents);
  /// Returns a listener that logs the results of the document with this index.
  Importer::Listener listener_for(std::size_t document);
  bool can_submit() const;
  /// Returns `object` with the operation to submit, or nullopt if there is none.
  std::optional<DefinedObject> prepare(const Object& object);
  void submit(std::size_t number);
  void on_reply(std::size_t number, const DefinedObject& sent, const v1::CatalogOutcome& outcome);
  void schedule_retry(TimePoint now);
  void finish();

  std::vector<std::string> paths_;   // empty for a document that is skipped
  std::vector<Importer> importers_;  // one per document
  std::vector<Object> objects_;
  LastStart& last_start_;
  const CatalogState& catalog_;
  CatalogLeader* const leader_ = nullptr;  // either this or `submit_` is set
  const Submit submit_;
  Logger& log_;
  State state_ = State::kSubmitting;
  bool first_pass_ = true;
  std::size_t next_ = 0;       // index of the next object to examine
  std::size_t in_flight_ = 0;  // operations awaiting a reply
  std::size_t failed_;         // index of the first object to retry, or objects_.size() if none
  std::string failure_reason_;
  Duration backoff_{};
  TimePoint retry_at_{};
};

}  // namespace segue::node
