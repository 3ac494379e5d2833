#include <fmt/format.h>

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "cli/commands/commands.h"
#include "cli/connection/session.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/table_output.h"
#include "client/operator_calls.h"
#include "common/json/writer/json_output.h"

namespace segue::cli {

namespace {

class ListPositions final : public SessionCommand {
 protected:
  void declare_options(OptionTable& options) override {
    options.positional(stream_, {"STREAM", "the stream's name", true, OptionTable::Names::kQueues});
    declare_json(options);
  }

  std::string queue() const override { return stream_; }

  int run_with(Console& console, client::Connection& connection) override {
    const std::string what = fmt::format("list the positions of '{}'", stream_);
    std::map<std::string, std::uint64_t> offsets;
    v1::Request request;
    request.mutable_queue_status()->set_name(stream_);
    for (;;) {
      const auto reply = client::call(connection.admin(), request);
      if (!reply) return report(console, what, reply.error());
      const v1::QueueDescription& found = reply->queue_status_ok().queue();
      if (!found.available())
        return report(console, what,
                      {client::ErrorCode::kShardUnavailable, stream_, "its node is down"});
      if (!found.has_stream())
        return report(console, what,
                      {client::ErrorCode::kPreconditionFailed, stream_, "it is not a stream"});
      const std::size_t known = offsets.size();
      offsets.insert(found.stream().readers().begin(), found.stream().readers().end());
      if (offsets.size() == known) break;
      request.mutable_queue_status()->set_readers_after(offsets.rbegin()->first);
    }
    Table table({{"READER"}, {"OFFSET", Table::Align::kRight}});
    JsonWriter json;
    json.begin_array();
    for (const auto& [reader, offset] : offsets) {
      table.add({reader, std::to_string(offset)});
      json.begin_object().field("reader", reader).field("offset", offset).end_object();
    }
    console.write(json_ ? json.end_array().take() + "\n" : table.text());
    return kExitOk;
  }

 private:
  std::string stream_;
};

/// Resets a position if `kResets` is true, and otherwise deletes it.
template <bool kResets>
class ChangePosition final : public SessionCommand {
 public:
  Status check(const OptionTable& /*options*/) override {
    if (!kResets) return Status::ok();
    if (to_ == "first" || to_ == "next") {
      offset_ = to_ == "first" ? 0 : INT64_MAX;
    } else if (const auto number = parse_number(to_, 0, INT64_MAX)) {
      offset_ = *number;
    } else {
      return usage_error("specify --to with first, next or an offset");
    }
    return Status::ok();
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(stream_, {"STREAM", "the stream's name", true, OptionTable::Names::kQueues});
    options.positional(reader_, {"READER", "the reader's name", true, OptionTable::Names::kNone});
    if (kResets) options.text(to_, {"to", 0, "START", "first, next or an offset"});
  }

  std::string queue() const override { return stream_; }

  int run_with(Console& console, client::Connection& connection) override {
    v1::Request request;
    request.mutable_change_position()->set_queue(stream_);
    request.mutable_change_position()->set_reader(reader_);
    if (kResets) request.mutable_change_position()->set_offset(offset_);
    if (const auto reply = client::call(connection.admin(), request); !reply)
      return report(console, kResets ? "reset the position" : "delete the position", reply.error());
    console.write(
        fmt::format("position of {}: {}\n", printable(reader_), kResets ? "reset" : "deleted"));
    return kExitOk;
  }

 private:
  std::string stream_;
  std::string reader_;
  std::string to_;
  std::uint64_t offset_ = 0;
};

}  // namespace

std::vector<CommandEntry> position_commands() {
  return {{"position list", "list the stored positions of a stream's named readers",
           "Prints the offset at which each reader will continue.\n\n"
           "Examples:\n"
           "  segue position list events\n",
           make_command<ListPositions>},
          {"position reset", "set where a named reader continues",
           "The reader must be stopped. An offset beyond the end of the stream means next.\n\n"
           "Examples:\n"
           "  segue position reset events billing --to first\n"
           "  segue position reset events billing --to 1500\n",
           make_command<ChangePosition<true>>},
          {"position delete", "delete the stored position of a named reader",
           "The reader must be stopped. If it returns, it starts where it asks to.\n\n"
           "Examples:\n"
           "  segue position delete events billing\n",
           make_command<ChangePosition<false>>}};
}

}  // namespace segue::cli
