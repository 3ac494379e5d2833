#include "router/protocols/mqtt/publish/record_reader.h"

#include <utility>

#include "router/base/errors.h"
#include "router/protocols/mqtt/publish/detached_publisher.h"
#include "router/protocols/mqtt/publish/will.h"

namespace segue::router::mqtt {

Principal record_keeper() {
  return trusted_publisher("router", "router");
}

RecordReader::RecordReader(Services& services, const std::string& vhost, v1::Browse keys,
                           std::function<void()> on_work)
    : on_work_(std::move(on_work)), link_(services.core, services.config.limits, *this) {
  Session::Identity identity;
  identity.protocol = kProfile.name;
  identity.dialect = kProfile.dialect;
  identity.vhost = vhost;
  link_.open_as(std::move(identity), record_keeper());
  if (!link_.can_request()) return;  // poll() reports why
  v1::Request request;
  (*request.mutable_browse() = std::move(keys)).set_queue(kMqttRecordQueue);
  link_.request(request, std::bind_front(&RecordReader::on_reply, this));
}

void RecordReader::on_reply(const v1::Reply& reply, const SharedBytes& bodies) {
  Page& page = page_.emplace();
  if (reply.has_error() && !is_not_found(reply.error())) page.outcome = outcome_of(reply.error());
  if (reply.browse_ok().more()) page.after_key = reply.browse_ok().through_key();
  std::string_view rest = bodies.view();
  for (const std::uint32_t size : reply.browse_ok().batch().sizes()) {
    v1::MqttSessionRecord record;
    if (record.ParseFromArray(rest.data(), static_cast<int>(size)))
      page.records.push_back(std::move(record));
    rest.remove_prefix(size);
  }
}

std::optional<RecordReader::Page>& RecordReader::poll() {
  for (SessionLink::Event& event : link_.take_events()) {
    if (page_) break;
    if (event.frame.has_close()) page_.emplace().outcome = outcome_of(event.frame.close());
    if (event.frame.has_reply()) link_.on_reply(*event.frame.mutable_reply(), event.bodies);
  }
  return page_;
}

}  // namespace segue::router::mqtt
