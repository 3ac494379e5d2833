#include <fmt/format.h>

#include <algorithm>
#include <limits>
#include <string>
#include <vector>

#include "cli/commands/commands.h"
#include "cli/connection/session.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/table_output.h"
#include "common/json/writer/json_output.h"

namespace segue::cli {

namespace {

using PositionRange = client::Admin::PositionRange;

/// The maximum number of position ranges in one cancel request. Longer lists use several requests.
constexpr std::size_t kMaxRangesPerRequest = 10'000;

Result<PositionRange> parse_positions(const std::string& text) {
  constexpr std::uint64_t kMaxPosition = std::numeric_limits<std::int64_t>::max();
  const std::size_t dots = text.find("..");
  SEGUE_ASSIGN_OR_RETURN(first, parse_number(text.substr(0, dots), 1, kMaxPosition));
  if (dots == std::string::npos) return PositionRange{first, first};
  SEGUE_ASSIGN_OR_RETURN(last, parse_number(text.substr(dots + 2), 1, kMaxPosition));
  if (last < first) {
    return usage_error(
        fmt::format("invalid range '{}': the first position is greater than the last", text));
  }
  return PositionRange{first, last};
}

class CancelDelayed final : public SessionCommand {
 public:
  Status check(const OptionTable& /*options*/) override {
    if (all_ == !texts_.empty()) {
      return usage_error("specify either positions or --all");
    }
    if (all_) positions_.push_back({1, std::numeric_limits<std::int64_t>::max()});
    for (const std::string& text : texts_) {
      SEGUE_ASSIGN_OR_RETURN(range, parse_positions(text));
      positions_.push_back(range);
    }
    return Status::ok();
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(name_, {"QUEUE", "the queue's name", true, OptionTable::Names::kQueues});
    options.positional(texts_, {"POSITION", "a message position, or a range FIRST..LAST", false,
                                OptionTable::Names::kNone});
    options.flag(all_, {"all", 0, "", "remove all delayed messages"});
    declare_json(options);
  }

  std::string queue() const override { return name_; }

  int run_with(Console& console, client::Connection& connection) override {
    std::uint64_t cancelled = 0;
    for (std::size_t at = 0; at < positions_.size(); at += kMaxRangesPerRequest) {
      const std::size_t end = std::min(positions_.size(), at + kMaxRangesPerRequest);
      const auto count = connection.admin().cancel_delayed(
          name_, {positions_.begin() + static_cast<std::ptrdiff_t>(at),
                  positions_.begin() + static_cast<std::ptrdiff_t>(end)});
      if (!count) {
        return report(console, fmt::format("cancel delayed messages of '{}'", name_),
                      count.error());
      }
      cancelled += *count;
    }
    if (json_) {
      JsonWriter json;
      json.begin_object().field("queue", name_).field("cancelled", cancelled).end_object();
      console.write(json.take() + "\n");
    } else {
      console.write(fmt::format("{} of {} cancelled\n", counted(cancelled, "delayed message"),
                                printable(name_)));
    }
    return kExitOk;
  }

 private:
  std::string name_;
  std::vector<std::string> texts_;
  std::vector<PositionRange> positions_;
  bool all_ = false;
};

}  // namespace

CommandEntry cancel_delayed_command() {
  return {"queue cancel-delayed", "remove delayed messages that are not yet due",
          "`segue browse --delayed` shows the positions. Skips messages that are already due. "
          "Prints the number removed.\n\n"
          "Examples:\n"
          "  segue queue cancel-delayed reminders 17 20..25\n"
          "  segue queue cancel-delayed reminders --all\n",
          make_command<CancelDelayed>};
}

}  // namespace segue::cli
