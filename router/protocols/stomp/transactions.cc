#include "router/protocols/stomp/transactions.h"

#include <algorithm>

namespace segue::router::stomp {

Result<Transactions::Open::iterator> Transactions::find(const Frame& frame) {
  const std::string* const name = frame.find("transaction");
  if (name == nullptr) {
    return Status(kMissingTransaction,
                  fmt::format("\"{}\" must include a 'transaction' header\n", frame.command));
  }
  if (const auto found = open_.find(*name); found != open_.end()) return found;
  return Status(kBadTransaction,
                fmt::format("Invalid transaction identifier: \"{}\"\n", printable(*name)));
}

Status Transactions::grow(Transaction& transaction, std::uint64_t bytes) {
  transaction.bytes += bytes;
  bytes_ += bytes;
  const WireServices& services = context_.services;
  const std::uint64_t limit =
      std::min(services.config.amqp.max_transaction_bytes, services.shares.transaction_bytes());
  if (bytes_ <= limit) return {};
  return Status(Code::kPreconditionFailed,
                fmt::format("the open transactions exceed {} bytes; commit more often, or raise "
                            "amqp.max_transaction_bytes and the router's memory_limit",
                            limit));
}

Result<Step> Transactions::send(const Frame& frame) {
  SEGUE_ASSIGN_OR_RETURN(converted, publisher_.convert(frame));
  if (converted == Step::kRetryLater) return converted;
  const std::string& header = publisher_.header();
  const std::string* const receipt = frame.find("receipt");
  if (frame.find("transaction") == nullptr) {
    using enum Publisher::Origin;
    publisher_.publish(header, frame.body, receipt,
                       frame.flag("persistent") == true ? kPersistentSend : kSend);
    return Step::kDone;
  }
  SEGUE_ASSIGN_OR_RETURN(found, find(frame));
  SEGUE_RETURN_IF_ERROR(grow(found->second, sizeof(Send) + header.size() + frame.body.size() +
                                                frame.text("receipt").size()));
  // The receipt is the message's confirm, so it waits for the commit.
  found->second.sends.push_back(
      {header, frame.body.keep(), receipt == nullptr ? std::nullopt : std::optional(*receipt)});
  return Step::kDone;
}

Status Transactions::acknowledge(const Frame& frame) {
  SEGUE_ASSIGN_OR_RETURN(acknowledgement, subscriptions_.read_acknowledgement(frame));
  if (frame.find("transaction") == nullptr) {
    subscriptions_.settle(acknowledgement);
  } else {
    SEGUE_ASSIGN_OR_RETURN(found, find(frame));
    SEGUE_RETURN_IF_ERROR(grow(found->second, sizeof acknowledgement));
    found->second.acknowledgements.push_back(acknowledgement);
  }
  context_.receipts.add(frame.find("receipt"));
  return {};
}

Status Transactions::begin(const Frame& frame) {
  const std::string* const name = frame.find("transaction");
  if (name == nullptr) return find(frame).status();
  const auto [entry, is_new] = open_.try_emplace(*name);
  if (!is_new) {
    return Status(kBadTransaction, fmt::format("the transaction {} is already open; commit or "
                                               "abort it first",
                                               in_quotes(*name)));
  }
  SEGUE_RETURN_IF_ERROR(grow(entry->second, 2 * sizeof *entry + name->size()));
  context_.receipts.add(frame.find("receipt"));
  return {};
}

Result<Step> Transactions::commit(const Frame& frame) {
  SEGUE_ASSIGN_OR_RETURN(found, find(frame));
  Transaction& transaction = found->second;
  if (transaction.has_failed) {
    erase(found);
    return Status(kBadTransaction,
                  "the transaction was aborted, because one of its frames was refused; "
                  "see the earlier ERROR");
  }
  // Free each body once it is copied, so that a large transaction does not take twice its size.
  for (auto& [header, body, receipt] : std::exchange(transaction.sends, {})) {
    publisher_.publish(header, std::exchange(body, {}), receipt ? &*receipt : nullptr,
                       Publisher::Origin::kTransaction);
  }
  if (transaction.acknowledgements.empty()) {
    erase(found);
    context_.receipts.add(frame.find("receipt"));
    return Step::kDone;
  }
  // If a publish is rejected, the messages that caused it must be redelivered.
  if (!context_.batches.empty()) return Step::kRetryLater;
  for (const auto& acknowledgement : std::exchange(transaction.acknowledgements, {}))
    subscriptions_.settle(acknowledgement);
  settling_ = true;
  context_.link.flush_settlements([this] { settling_ = false; });
  return Step::kRetryLater;
}

Status Transactions::abort(const Frame& frame) {
  SEGUE_ASSIGN_OR_RETURN(found, find(frame));
  erase(found);
  context_.receipts.add(frame.find("receipt"));
  return {};
}

void Transactions::on_refused(const Frame& frame) {
  // Only these frames would be missing from the transaction.
  if (frame.command != "SEND" && frame.command != "ACK" && frame.command != "NACK") return;
  if (const Result<Open::iterator> found = find(frame)) (*found)->second.has_failed = true;
}

void Transactions::erase(Open::iterator transaction) {
  bytes_ -= transaction->second.bytes;
  open_.erase(transaction);
}

void Transactions::clear() {
  open_.clear();
  bytes_ = 0;
}

}  // namespace segue::router::stomp
