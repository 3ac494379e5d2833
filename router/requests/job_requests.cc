#include "router/requests/job_requests.h"

#include <fmt/format.h>

#include <string>
#include <utility>

#include "common/rules/catalog_checks.h"
#include "common/rules/queue_arguments.h"
#include "router/base/errors.h"
#include "router/requests/job_scan.h"

namespace segue::router {

/// The state of one request.
struct JobRequests::Page {
  RequestContext context;
  v1::CancelJob request;
  QueueId queue;
  JobScan start;
  JobScan end = start;
  v1::TakeMessages take = {};
  v1::CancelJobOk cancelled = {};
  bool is_second_purge = false;

  /// Replies with the counts, and with a cursor that continues at `scan`.
  void reply(const JobScan& scan) const {
    v1::Reply answer;
    v1::CancelJobOk& result = *answer.mutable_cancel_job_ok() = cancelled;
    // An error reply cannot carry the counts. If a finished scan has failed, return the counts with
    // a cursor now, and report the error when the client sends that cursor.
    if (!scan.is_complete || !scan.outcome())
      result.set_cursor(scan.serialize(queue, request.message_id()));
    context.reply(std::move(answer));
  }
};

void JobRequests::cancel(const RequestContext& context, const v1::CancelJob& request) {
  const std::string& name = request.queue();
  const auto queue = lookup_.usable(context, name);
  if (!queue) return context.fail(queue.status(), name);
  if (request.message_id().empty())
    return context.fail(Code::kPreconditionFailed, name,
                        "cannot cancel a job without a message id");
  if (is_stream(**queue)) {
    return context.fail(
        Code::kNotImplemented, name,
        fmt::format("queue {} is a stream, whose messages cannot be cancelled", quoted_name(name)));
  }
  const QueueId id((*queue)->id());
  const Result<JobScan> start = JobScan::parse(request.cursor(), id, request.message_id());
  if (!start) return context.fail(start.status(), name);
  if (start->is_complete && !start->outcome()) return context.fail(start->outcome(), name);

  const auto page = std::make_shared<Page>(Page{context, request, id, *start});
  v1::Browse browse;
  browse.set_queue(name);
  browse.set_omits_bodies(true);
  BrowseCursor(start->next, {}).select_page(browse);
  const auto browsed = [this, page](v1::Reply& reply, const SharedBytes*) {
    if (reply.has_error()) return page->context.fail(reply.error());
    on_browsed(page, reply.browse_ok());
  };
  queues_.browse(context.with_reply(browsed), browse);
}

void JobRequests::on_browsed(const PagePtr& page, const v1::BrowseOk& browsed) {
  v1::TakeMessages& take = page->take;
  page->end.advance(browsed, page->request.message_id(), take);
  if (take.positions().empty()) return page->reply(page->end);
  take.set_lane(browsed.lane());
  take.set_generation(browsed.generation());
  take.set_action(v1::TakeMessages::ACTION_PURGE);
  take.set_includes_running(true);
  // The node ends the reservation with this id, and 0 is the id of a client that has not set one.
  take.set_reservation(UINT64_MAX);
  purge_matches(page);
}

void JobRequests::purge_matches(const PagePtr& page) {
  const auto queue = lookup_.usable(page->context, page->request.queue());
  if (!queue) return page->context.fail(queue.status(), page->request.queue());
  const auto purged = [this, page](v1::Reply& reply, const SharedBytes*) {
    if (reply.has_error()) return page->context.fail(reply.error());
    on_purged(page, reply.take_messages_ok());
  };
  takes_.forward(page->context.with_reply(purged), **queue, page->take);
}

void JobRequests::on_purged(const PagePtr& page, const v1::TakeMessagesOk& purged) {
  if (purged.is_outdated()) return page->reply(page->start);
  std::uint64_t taken = 0;
  for (const v1::Range& range : purged.taken()) taken += range.last() - range.first() + 1;
  v1::CancelJobOk& sum = page->cancelled;
  if (page->start.next.is_in_delayed) {
    sum.set_delayed(sum.delayed() + taken);
  } else {
    sum.set_ready(sum.ready() + taken - purged.in_backoff() - purged.running());
    sum.set_in_backoff(sum.in_backoff() + purged.in_backoff());
    sum.set_running(sum.running() + purged.running());
  }
  // A message also counts as held until its acknowledgement commits. The node has waited for that
  // before its reply, so a second purge counts only the messages that are still there.
  if (purged.held() > 0 && !std::exchange(page->is_second_purge, true)) return purge_matches(page);
  page->end.held += purged.held();
  page->reply(page->end);
}

}  // namespace segue::router
