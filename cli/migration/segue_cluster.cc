#include "cli/migration/segue_cluster.h"

#include <algorithm>
#include <utility>

#include "cli/admin/definitions_import.h"
#include "cli/shovel/amqp_link.h"
#include "client/operator_calls.h"
#include "common/base/checksum.h"
#include "common/base/utf8.h"
#include "common/definitions/definitions_export.h"
#include "common/definitions/import_plan.h"
#include "common/names/rabbitmq_names.h"

namespace segue::cli {

namespace {

Status segue_failure(const client::Error& error) {
  const bool is_refusal = error.code == client::ErrorCode::kAccessRefused;
  return Status(is_refusal ? Code::kAccessRefused : Code::kIoError,
                "Segue: " + printable(error.to_string()));
}

Status read_vhost(RequestSender& session, const std::string& vhost, BrokerView& view) {
  SEGUE_RETURN_IF_ERROR(collect_objects(session, vhost, view.document.definitions));
  SEGUE_RETURN_IF_ERROR(each_binding(session, {}, [&](const v1::BindingDescription& binding) {
    view.topology.bindings.push_back(binding_definition(vhost, binding));
    return Status();
  }));
  return each_queue(session, {}, [&](const v1::QueueDescription& queue) {
    const bool is_temporary = queue.exclusive() || queue.auto_delete();
    view.queues[{vhost, queue.name()}] = {
        .is_available = queue.available(),
        .exclusive = queue.exclusive(),
        .auto_delete = queue.auto_delete(),
        .messages = queue.ready() + queue.unacked() + queue.delayed() + queue.dead_lettering(),
        .bytes = queue.bytes(),
        .ready = queue.ready(),
        .ready_bytes = queue.ready_bytes(),
        .recent_gets = queue.recent_gets(),
        .temporary_arguments = is_temporary ? queue.arguments() : FieldMap()};
    return Status();
  });
}

}  // namespace

Result<client::Connection*> SegueCluster::session(const std::string& vhost) {
  int exit_code = 0;
  if (client::Connection* connection = sessions_.in(vhost, exit_code)) return connection;
  return Status(Code::kIoError, "cannot connect to Segue's virtual host " + in_quotes(vhost));
}

Result<BrokerView> SegueCluster::read(const Selection& selection) {
  BrokerView view;
  Definitions& all = view.document.definitions;
  client::Status status = add_vhosts(sessions_.own(), all);
  if (status) status = add_users(sessions_.own(), all);
  std::erase_if(all.vhosts, [&](const auto& vhost) { return !selection.has_vhost(vhost.first); });
  for (auto vhost = all.vhosts.begin(); status && vhost != all.vhosts.end(); ++vhost) {
    SEGUE_ASSIGN_OR_RETURN(connection, session(vhost->first));
    status = run_listing(connection->admin(), [&](RequestSender& sender) {
      return read_vhost(sender, vhost->first, view);
    });
  }
  const auto add_consumer = [&](const v1::ConsumerDescription& consumer) {
    const auto queue = view.queues.find({consumer.session().vhost(), consumer.queue()});
    if (queue != view.queues.end()) queue->second.add_consumer(consumer.tag());
    return Status();
  };
  if (status) {
    status = run_listing(sessions_.own().admin(), [&](RequestSender& sender) {
      return each_consumer(sender, {}, add_consumer);
    });
  }
  if (!status) return segue_failure(status.error());

  auto bindings = std::move(view.topology.bindings);
  view.topology = all;
  view.topology.bindings = std::move(bindings);
  view.set_private_exchanges_aside();
  remove_queues(all, [&](const auto& key, const auto&) { return !selection.has_queue(key); });
  std::erase_if(all.permissions, [&](const auto& permission) {
    return !selection.has_vhost(permission.first.first);
  });
  selection.select_users(all);
  for (auto& [name, user] : all.users) {
    auto& topics = *user.mutable_topic_permissions();
    const auto is_other = [&](const auto& topic) { return !selection.has_vhost(topic.vhost()); };
    topics.erase(std::remove_if(topics.begin(), topics.end(), is_other), topics.end());
  }
  return view;
}

Result<Imported> SegueCluster::import(const Definitions& wanted, bool dry_run) {
  const Status unfinished(Code::kIoError, "the import into Segue has not finished");
  int exit_code = 0;
  const auto current = current_definitions(console_, sessions_, wanted, exit_code);
  if (!current) return unfinished;
  // Keep the quotas that an operator has set in Segue, most of which RabbitMQ does not have.
  Definitions merged = wanted;
  for (auto& [name, vhost] : merged.vhosts) {
    if (current->vhosts.contains(name))
      vhost.MergeFrom(std::exchange(vhost, current->vhosts.at(name)));
  }
  const ImportOutcome outcome = import_definitions(console_, sessions_, merged, *current,
                                                   {.update = update_, .dry_run = dry_run});
  if (outcome.failure) return segue_failure(*outcome.failure);
  if (outcome.exit_code) return unfinished;
  if (console_.stop_requested()) return interrupted_import();
  if (!dry_run && current->users.empty() && !wanted.users.empty()) {
    // The first user has closed these, and they may have reconnected before their own user existed.
    sessions_.close_others();
    console_.note(
        "segue: the cluster now has RabbitMQ's users; set SEGUE_USER and SEGUE_PASSWORD for "
        "further commands");
  }
  return Imported{outcome.counts.created + outcome.counts.changed, outcome.counts.equal,
                  outcome.warnings, outcome.refusals};
}

Status SegueCluster::request(const std::string& vhost, v1::Request request) {
  SEGUE_ASSIGN_OR_RETURN(connection, session(vhost));
  const auto reply = client::call(connection->admin(), std::move(request));
  return reply ? Status() : segue_failure(reply.error());
}

Status SegueCluster::unbind(const v1::BindingDefinition& binding) {
  return request(binding.vhost(), unbind_request(binding));
}

Status SegueCluster::delete_queue(const Definitions::Key& queue, Deletion deletion) {
  v1::Request change;
  v1::QueueDelete& deleted = *change.mutable_queue_delete();
  deleted.set_name(queue.second);
  deleted.set_if_empty(deletion == Deletion::kIfEmptyAndUnused);
  deleted.set_if_unused(deletion == Deletion::kIfEmptyAndUnused);
  return request(queue.first, std::move(change));
}

// Each copied message keeps its offset in a header, which only browsing shows.
Result<LastCopy> SegueCluster::last_copy(const Definitions::Key& stream,
                                         const std::string& origin) {
  constexpr std::uint64_t kStep = 1000;
  SEGUE_ASSIGN_OR_RETURN(connection, session(stream.first));
  client::Admin& admin = connection->admin();
  const std::string& name = stream.second;
  const auto queue = admin.queue_status(name);
  if (!queue) return segue_failure(queue.error());
  if (!queue->stream)
    return Status(Code::kIoError, "it is unavailable in Segue, or is not a stream there");
  LastCopy last;
  for (std::uint64_t end = queue->stream->next_offset;
       !last.hash && end > queue->stream->first_offset;) {
    const std::uint64_t begin = end - std::min(end, kStep);
    for (std::uint64_t after = begin; after < end;) {
      const auto page = admin.browse(name, after);
      if (!page) return segue_failure(page.error());
      for (const client::Message& message : page->messages) {
        const client::Table& headers = message.header.properties.headers;
        const auto marked = headers.find(std::string(kOriginHeader));
        if (marked != headers.end() && marked->second != client::Value(origin)) continue;
        const auto header = headers.find(std::string(kStreamOffset));
        const auto* const offset =
            header == headers.end() ? nullptr : header->second.as<std::int64_t>();
        if (offset != nullptr && *offset >= last.offset && *offset < INT64_MAX)
          last = {*offset, xxh3_64(message.body)};
      }
      after = page->more ? page->through : end;
    }
    end = begin;
  }
  return last;
}

}  // namespace segue::cli
