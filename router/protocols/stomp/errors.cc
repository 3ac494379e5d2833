#include "router/protocols/stomp/errors.h"

#include <fmt/format.h>

#include <cctype>
#include <string_view>
#include <utility>

namespace segue::router::stomp {

namespace {

constexpr std::pair<Code, std::string_view> kErrorMessages[] = {
    {kBadConnect, "Bad CONNECT"},
    {kVersionMismatch, "Version mismatch"},
    {kIllegalCommand, "Illegal command"},
    {kDuplicateId, "Duplicated subscription identifier"},
    {kBadCommand, "Bad command"},
    {kBadValue, "Processing error"},
    {kMissingHeader, "Missing header"},
    {kInvalidHeader, "Invalid header"},
    {kMissingDestination, "Missing destination"},
    {kInvalidDestination, "Invalid destination"},
    {kUnknownDestination, "Unknown destination"},
    {kMissingDurableId, "Missing Header"},
    {kMissingId, "Missing destination or id"},
    {kInvalidId, "Invalid id"},
    {kNothingToUnsubscribe, "No subscription found"},
    {kNothingToAck, "Subscription not found"},
    {kSubscriptionCancelled, "Server cancelled subscription"},
    {kMissingTransaction, "Missing transaction"},
    {kBadTransaction, "Bad transaction"}};

}  // namespace

ErrorText text_of(const Status& error) {
  for (const auto& [code, message] : kErrorMessages) {
    if (code == error.code()) return {std::string(message), error.message()};
  }
  const std::string_view name = code_name(error.code());
  ErrorText text{std::string(name), fmt::format("{} - {}", name, error.message())};
  for (char& letter : text.message) letter = static_cast<char>(std::tolower(letter));
  return text;
}

}  // namespace segue::router::stomp
