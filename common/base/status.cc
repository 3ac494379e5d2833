#include "common/base/status.h"

#include <fmt/format.h>

namespace segue {

std::string_view code_name(Code code) {
  switch (code) {
    case Code::kOk:
      return "OK";
    case Code::kContentTooLarge:
      return "CONTENT_TOO_LARGE";
    case Code::kNoRoute:
      return "NO_ROUTE";
    case Code::kConnectionForced:
      return "CONNECTION_FORCED";
    case Code::kAccessRefused:
      return "ACCESS_REFUSED";
    case Code::kNotFound:
      return "NOT_FOUND";
    case Code::kResourceLocked:
      return "RESOURCE_LOCKED";
    case Code::kPreconditionFailed:
      return "PRECONDITION_FAILED";
    case Code::kFrameError:
      return "FRAME_ERROR";
    case Code::kChannelError:
      return "CHANNEL_ERROR";
    case Code::kResourceError:
      return "RESOURCE_ERROR";
    case Code::kNotAllowed:
      return "NOT_ALLOWED";
    case Code::kNotImplemented:
      return "NOT_IMPLEMENTED";
    case Code::kInternalError:
      return "INTERNAL_ERROR";
    case Code::kShardUnavailable:
      return "SHARD_UNAVAILABLE";
    case Code::kQueueFull:
      return "QUEUE_FULL";
    case Code::kNoCredit:
      return "NO_CREDIT";
    case Code::kStaleEpoch:
      return "STALE_EPOCH";
    case Code::kCatalogUnavailable:
      return "CATALOG_UNAVAILABLE";
    case Code::kTimeout:
      return "TIMEOUT";
    case Code::kShardBlocked:
      return "SHARD_BLOCKED";
    case Code::kIoError:
      return "IO_ERROR";
    case Code::kNoSpace:
      return "NO_SPACE";
    case Code::kCorruption:
      return "CORRUPTION";
    case Code::kInvalidConfig:
      return "INVALID_CONFIG";
  }
  return "UNKNOWN";
}

Code code_from_number(std::uint32_t number) {
  if (number > 0xFFFF) return Code::kInternalError;
  const Code code = static_cast<Code>(number);
  return code_name(code) == "UNKNOWN" ? Code::kInternalError : code;
}

struct Status::Details {
  std::string message;
  std::shared_ptr<const v1::ErrorCause> cause;
  std::optional<std::uint64_t> offset = {};
  std::string path = {};
  std::string system_reason = {};
};

Status::Status(Code code, std::string message) : Status(code, std::move(message), nullptr) {}

Status::Status(Code code, std::string message, std::shared_ptr<const v1::ErrorCause> cause)
    : code_(code),
      details_(std::make_shared<Details>(Details{std::move(message), std::move(cause)})) {}

const std::string& Status::message() const {
  static const std::string kEmpty;
  return details_ == nullptr ? kEmpty : details_->message;
}

const v1::ErrorCause* Status::cause() const {
  return details_ == nullptr ? nullptr : details_->cause.get();
}

std::optional<std::uint64_t> Status::offset() const {
  return details_ == nullptr ? std::nullopt : details_->offset;
}

Status Status::at_offset(std::optional<std::uint64_t> position) const {
  SEGUE_CHECK(details_ != nullptr);
  auto details = std::make_shared<Details>(*details_);
  details->offset = position;
  Status result = *this;
  result.details_ = std::move(details);
  return result;
}

std::string_view Status::path() const {
  return details_ == nullptr ? std::string_view() : details_->path;
}

std::string_view Status::system_reason() const {
  return details_ == nullptr ? std::string_view() : details_->system_reason;
}

Status Status::in_file(std::string file, std::string reason) const {
  SEGUE_CHECK(details_ != nullptr);
  auto details = std::make_shared<Details>(*details_);
  details->path = std::move(file);
  details->system_reason = std::move(reason);
  Status result = *this;
  result.details_ = std::move(details);
  return result;
}

bool Status::operator==(const Status& other) const {
  return code_ == other.code_ && message() == other.message();
}

std::string Status::to_string() const {
  if (is_ok()) return "OK";
  return fmt::format("{}: {}", code_name(code_), message());
}

}  // namespace segue
