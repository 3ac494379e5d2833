#include "router/protocols/amqp10/consumer.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/names/reply_queue.h"
#include "common/rules/queue_arguments.h"
#include "router/base/errors.h"
#include "router/protocols/amqp10/errors.h"
#include "router/protocols/amqp10/sources.h"
#include "router/rabbitmq/addresses.h"
#include "router/rabbitmq/wording.h"

namespace segue::router::amqp10 {

namespace {

// A drain waits this long for ready messages that do not arrive. They may be on disk, but they may
// also belong to another consumer's groups.
constexpr Duration kDrainPatience = std::chrono::seconds(1);
constexpr Duration kProbeInterval = std::chrono::milliseconds(20);
// How long a closed session window may keep messages from the queue's other consumers.
constexpr Duration kWindowPatience = std::chrono::milliseconds(500);

}  // namespace

// ---- starting and ending

Status Consumer::start(const Attach& attach) {
  v1::Request message;
  v1::Consume& wanted = *message.mutable_consume();
  if (wants_reply_queue(attach)) {
    if (!is_pre_settled_)
      return Status(Code::kNotImplemented,
                    "a receiver of direct replies needs the sender settle mode 'settled'");
    source_ = Source::kReplies;
    wanted.set_queue("amq.rabbitmq.reply-to");
  } else if (!attach.is_dynamic) {
    SEGUE_ASSIGN_OR_RETURN(address, attach.parsed_address());
    if (!address.is_queue() || is_reply_queue(address.routing_key)) {
      return Status(kInvalidField,
                    fmt::format("cannot receive from {}; bind a queue, and use /queues/QUEUE",
                                in_quotes(attach.address)));
    }
    wanted.set_queue(address.routing_key);
  }
  // A queue that this router does not know yet may be a stream. If not, the filters are refused.
  const v1::QueueDefinition* const queue = context_.find_queue(wanted.queue());
  const Session* const session = context_.link.session();
  if (session == nullptr) return {};  // the connection is about to close
  // An error about the options must not reveal a queue to a user who may not read it.
  const Rights user = context_.services.core.rights_of(*session, &context_.turn);
  const bool is_known =
      queue != nullptr &&
      (user.is_anonymous() || user.may(context_.vhost, Users::Right::kRead, queue->name()));
  const bool may_be_stream = is_known ? is_stream(*queue) : !attach.is_dynamic;
  SEGUE_RETURN_IF_ERROR(read_source_options(attach, may_be_stream, wanted));
  wanted.set_tag(printable(name().substr(0, 255)));
  wanted.set_channel(channel_.number() + 1u);
  // A pre-settled link acknowledges for its client, because its excess would otherwise be lost.
  wanted.set_no_ack(source_ == Source::kReplies);
  wanted.set_paused(source_ != Source::kReplies);
  wanted.set_prefetch_count(1);
  wanted.set_ignore_unknown_arguments(true);
  wanted.set_cancel_on_restart(source_ != Source::kReplies &&
                               (attach.is_dynamic || context_.is_subscription(wanted.queue())));
  if (!wanted.queue().empty()) {
    consume(std::move(message));
    return {};
  }
  declare_dynamic_queue([this, message](const std::string& declared) mutable {
    message.mutable_consume()->set_queue(declared);
    consume(std::move(message));
  });
  return {};
}

void Consumer::consume(v1::Request message) {
  request(std::move(message), [this](const v1::Reply& reply) {
    if (fails_with(reply)) return;
    const std::string& queue = reply.consume_ok().queue();
    number_ = reply.consume_ok().consumer();
    is_subscribed_ = true;
    context_.consumers[number_] = this;
    const v1::QueueDefinition* const definition = context_.find_queue(queue);
    if (definition != nullptr && is_stream(*definition)) source_ = Source::kStream;
    accept(source_ == Source::kReplies ? std::string(kReplyAddressPrefix) + queue : queue);
  });
}

void Consumer::on_cancelled(const v1::Error& reason) {
  is_subscribed_ = false;
  if (context_.fail_if_restarted(reason)) return;
  const Status error = rabbitmq::translate_error(reason, context_.vhost);
  fail(is_not_found(reason) ? Status(kResourceDeleted, error.message()) : error);
}

Step Consumer::wind_down() {
  if (std::exchange(is_subscribed_, false)) {
    v1::Request cancel;
    cancel.mutable_cancel()->set_consumer(number_);
    context_.link.flush_settlements();
    request(std::move(cancel), nullptr);
    return Step::kRetryLater;
  }
  settle_unfinished();
  release_unwritten();
  if (std::exchange(unsettled_, 0) == 0) return Step::kDone;
  context_.spend(10 * channel_.tags.mark_consumer(number_, v1::OUTCOME_REQUEUE));
  context_.link.return_unsettled(channel_.tags.take_marked(), closes_in_order());
  return Step::kDone;
}

// ---- events

void Consumer::on_flow(const LinkFlow& flow) {
  OutgoingLink::on_flow(flow);
  drain_ = {.round = drain_.round + 1, .is_probing = drain_.is_probing};
}

void Consumer::on_delivery(DeliveredBatch batch) {
  unwritten_count_ += batch.count();
  unwritten_bytes_ += batch.memory_bytes();
  unwritten_.push_back(std::move(batch));
  drain_.has_progress = true;
  wake();
}

void Consumer::settle(Settled settled) {
  const std::uint64_t oldest = open_tags_.front().first;
  open_tags_.remove(settled.tags);
  if (settled.outcome != v1::OUTCOME_RETRY) return forward_in_turn(settled);
  if (settled.tags.first == oldest && source_ == Source::kQueue) {
    forward_in_turn({{oldest, oldest}, v1::OUTCOME_RETRY, 0});
    ++settled.tags.first;
  }
  if (settled.tags.first <= settled.tags.last)
    forward_in_turn({settled.tags, v1::OUTCOME_RELEASE, 0});
}

// A returned message goes to the head of its queue. If it could use credit that the client granted
// before returning it, a message that is always returned would starve all others.
void Consumer::forward_in_turn(const Settled& settled) {
  const bool is_return =
      settled.outcome != v1::OUTCOME_ACK && settled.outcome != v1::OUTCOME_REJECT;
  const bool has_unsent_credit =
      is_attached() && usable_credit() > 0 && unwritten_.empty() && prefetch_ <= unsettled_;
  if (!is_return || (returns_.empty() && !has_unsent_credit)) return forward(settled);
  returns_.push_back(settled);
  if (returns_.size() > 1) return;
  set_prefetch(wanted_prefetch(), [this](const v1::Reply&) {
    for (const Settled& returned : std::exchange(returns_, {})) forward(returned);
  });
}

void Consumer::forward(const Settled& settled) {
  SEGUE_CHECK(unsettled_ >= settled.tags.count());
  unsettled_ -= settled.tags.count();
  context_.link.settle(number_, settled.tags, settled.outcome, /*unseen=*/false, settled.delay_ms,
                       settled.reason);
  wake();
}

void Consumer::advance() {
  if (channel_.is_open()) window_deadline_ = TimePoint::max();
  write_batches();
  if (!is_attached()) return;
  report_flow(unwritten_.empty() && (drain_.is_exhausted || source_ == Source::kReplies));
  if (source_ == Source::kReplies) return;
  if (source_ == Source::kQueue && !channel_.is_open()) watch_window();
  if (is_draining() && usable_credit() > 0 && unwritten_.empty()) probe();
  update_prefetch();
}

// ---- deliveries

void Consumer::write_batches() {
  settle_unfinished();
  while (!unwritten_.empty() && can_write()) {
    const DeliveredBatch& batch = unwritten_.front();
    const std::uint32_t first = next_unwritten_;
    const std::uint64_t start = context_.output.offset();
    std::uint64_t tag = channel_.tags.last_tag();
    while (next_unwritten_ < batch.count() && can_write() && write_next(batch, ++tag))
      ++next_unwritten_;
    if (next_unwritten_ == first) return;
    const NumberRange written{batch.tag(first), batch.tag(next_unwritten_ - 1)};
    unwritten_count_ -= written.count();
    channel_.tags.add(number_, written, /*needs_ack=*/!is_pre_settled_);
    context_.link.on_delivered(number_, written.last, {start, context_.output.offset() - 1});
    if (!is_pre_settled_) {
      unsettled_ += written.count();
      open_tags_.add(written);
    } else if (source_ != Source::kReplies) {
      unfinished_tag_ = written.last;
      if (written.count() > 1)
        context_.link.settle(number_, {written.first, written.last - 1}, v1::OUTCOME_ACK);
      settle_unfinished();
    }
    if (next_unwritten_ == batch.count()) drop_first_batch();
  }
}

bool Consumer::write_next(const DeliveredBatch& batch, std::uint64_t tag) {
  const std::uint32_t index = next_unwritten_;
  const BodyView body = batch.messages().body_view(index);
  const auto converted =
      context_.services.deliveries.convert(batch.messages().header(index), body.view(),
                                           {batch.redelivered(index), batch.delivery_count(index),
                                            batch.retry_count(index), batch.offset(index)},
                                           context_.services.catalog.state(), context_.vhost);
  context_.spend(kWorkPerConvertedByte * converted.work_bytes);
  const std::size_t bytes =
      converted.prefix.size() + converted.body.size() + converted.suffix.size();
  if (max_message_bytes_ != 0 && bytes > max_message_bytes_) {
    fail(Status(Code::kContentTooLarge,
                fmt::format("the next message has {} bytes, but the link's max-message-size is {}",
                            bytes, max_message_bytes_)));
    return false;
  }
  write_message(tag, is_pre_settled_,
                {converted.prefix, body.narrowed_to(converted.body), converted.suffix});
  return true;
}

void Consumer::settle_unfinished() {
  if (unfinished_tag_ == 0 || channel_.is_sending(handle_)) return;
  const std::uint64_t tag = std::exchange(unfinished_tag_, 0);
  context_.link.settle(number_, {tag, tag},
                       has_abandoned_message() ? v1::OUTCOME_RELEASE : v1::OUTCOME_ACK);
}

void Consumer::drop_first_batch() {
  unwritten_bytes_ -= unwritten_.front().memory_bytes();
  unwritten_.pop_front();
  next_unwritten_ = 0;
}

void Consumer::release_unwritten() {
  for (unwritten_count_ = 0; !unwritten_.empty(); drop_first_batch()) {
    if (source_ == Source::kReplies) continue;
    context_.link.settle(number_, unwritten_.front().tags_from(next_unwritten_),
                         v1::OUTCOME_RELEASE,
                         /*unseen=*/true);
  }
}

// ---- the node's prefetch limit

void Consumer::watch_window() {
  const TimePoint now = context_.services.time.now;
  channel_.awaiting_window.push(id());
  if (unwritten_.empty()) return;
  window_deadline_ = std::min(window_deadline_, now + kWindowPatience);
  if (now < window_deadline_) context_.sleeping.push(id());
}

std::uint32_t Consumer::usable_credit() const {
  return context_.services.time.now < window_deadline_ ? credit() : 0;
}

std::uint32_t Consumer::wanted_prefetch() const {
  return static_cast<std::uint32_t>(std::min<std::uint64_t>(credit() + unsettled_, UINT32_MAX));
}

// Runs before the settlements are sent, which would otherwise make the node send an excess.
void Consumer::update_prefetch() {
  const std::uint32_t wanted = wanted_prefetch();
  if (usable_credit() > 0) {
    // Clients top up their credit as they settle, so small differences soon cancel out.
    const std::uint32_t difference = std::max(wanted, prefetch_) - std::min(wanted, prefetch_);
    const bool is_starved = wanted > prefetch_ && unsettled_ + unwritten_count_ >= prefetch_;
    if (is_starved || difference > prefetch_ / 4) set_prefetch(wanted, nullptr);
    return;
  }
  const bool has_excess = !unwritten_.empty() && source_ == Source::kQueue;
  if (awaits_pause_ || (prefetch_ <= unsettled_ && !has_excess)) return;
  awaits_pause_ = true;
  set_prefetch(0, [this](const v1::Reply&) {
    awaits_pause_ = false;
    // If the consumer has resumed meanwhile, later messages could overtake the released ones.
    if (prefetch_ > 0 || usable_credit() > 0 || source_ != Source::kQueue) return;
    release_unwritten();
    context_.link.flush_settlements();
  });
}

void Consumer::set_prefetch(std::uint32_t count, OnReply on_reply) {
  prefetch_ = count;
  v1::Request message;
  v1::Qos& qos = *message.mutable_qos();
  qos.set_consumer(number_);
  qos.set_prefetch_count(std::max(count, 1u));
  qos.set_paused(count == 0);
  qos.set_reports_backlog(on_reply != nullptr);
  request(std::move(message), std::move(on_reply));
}

// Asks the queue's nodes whether messages are ready, behind the deliveries that the credit allows.
void Consumer::probe() {
  const TimePoint now = context_.services.time.now;
  if (drain_.is_probing || !returns_.empty()) return;
  if (now < drain_.next_probe_at) return context_.sleeping.push(id());
  drain_.is_probing = true;
  // The client's publishes and settlements may add messages to the queue.
  context_.batches.flush();
  context_.link.flush_settlements();
  set_prefetch(wanted_prefetch(), [this, round = drain_.round](const v1::Reply& reply) {
    drain_.is_probing = false;
    if (round != drain_.round) return;
    const TimePoint answered_at = context_.services.time.now;
    // The node also sends nothing while the client is slow to read.
    const bool has_progress = std::exchange(drain_.has_progress, false);
    if (has_progress || context_.link.unwritten_delivery_bytes() > 0)
      drain_.progress_at = answered_at;
    if (!has_progress) drain_.next_probe_at = answered_at + kProbeInterval;
    drain_.is_exhausted =
        !reply.qos_ok().has_backlog() || answered_at - drain_.progress_at >= kDrainPatience;
  });
}

}  // namespace segue::router::amqp10
