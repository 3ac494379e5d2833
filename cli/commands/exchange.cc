#include <fmt/format.h>

#include "cli/commands/commands.h"
#include "cli/connection/list_command.h"
#include "cli/connection/listings.h"
#include "cli/connection/session.h"
#include "cli/messages/field_values.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/table_output.h"
#include "common/catalog/catalog_state.h"
#include "common/catalog/policies.h"
#include "common/json/objects/object_json.h"
#include "common/routing/exchange_router.h"

namespace segue::cli {

namespace {

class ExchangeDeclare final : public SessionCommand {
 protected:
  void declare_options(OptionTable& options) override {
    options.positional(name_, {"NAME", "the exchange's name"});
    // --type accepts any text rather than a fixed list, because the cluster validates the type.
    options.text(settings_.type,
                 {"type", 't', "TYPE",
                  "direct, fanout, topic, headers or x-consistent-hash (default: direct)"});
    options.offer("type", {"direct", "fanout", "topic", "headers", "x-consistent-hash"});
    options.flag(transient_, {"transient", 0, "", "create a non-durable exchange"});
    options.flag(settings_.auto_delete,
                 {"auto-delete", 0, "", "delete the exchange when its last binding is removed"});
    options.flag(settings_.internal, {"internal", 0, "", "reject direct publishes from clients"});
    options.text(alternate_,
                 {"alternate", 0, "NAME",
                  "send unroutable messages to this exchange (sets alternate-exchange)"});
    options.offer("alternate", OptionTable::Names::kExchanges);
    options.custom(
        {"argument", 'a', "NAME=VALUE",
         "an exchange argument (repeatable); VALUE is an integer, true, false or a string; double "
         "quotes force a string"},
        [this](std::string_view value) { return add_assignment(settings_.arguments, value); });
    options.repeatable("argument");
  }

  Status check(const OptionTable& options) override {
    if (!options.given("alternate")) return Status::ok();
    if (settings_.arguments.contains("alternate-exchange")) {
      return usage_error("specify --alternate or the alternate-exchange argument, not both");
    }
    settings_.arguments["alternate-exchange"] = alternate_;
    return Status::ok();
  }

  int run_with(Console& console, client::Connection& connection) override {
    settings_.durable = !transient_;
    const bool present = static_cast<bool>(connection.admin().find_exchange(name_));
    const auto status = connection.admin().declare_exchange(name_, settings_);
    if (!status)
      return report(console, fmt::format("declare exchange '{}'", name_), status.error());
    console.write(fmt::format("exchange {}{} ({})\n", printable(name_),
                              present ? " already exists with the same settings" : " created",
                              printable(settings_.type)));
    return kExitOk;
  }

 private:
  std::string name_;
  client::ExchangeOptions settings_;
  std::string alternate_;
  bool transient_ = false;
};

/// Returns the effective alternate exchange, if any. An exchange argument overrides any policy.
std::vector<v1::EffectiveSetting> alternate_of(const v1::ExchangeDescription& exchange,
                                               const Policies& policies) {
  v1::EffectiveSetting setting;
  setting.set_name(std::string(kAlternateExchange));
  if (const auto own = exchange.arguments().find(setting.name());
      own != exchange.arguments().end()) {
    *setting.mutable_value() = own->second;
    setting.set_origin("argument");
  } else {
    const Policies::Alternate found = policies.alternate_of(kDefaultVhost, exchange.name());
    setting.mutable_value()->set_string_value(std::string(found.exchange));
    setting.set_origin(
        fmt::format("{}policy {}", found.undecided ? "undecided " : "", found.policy));
  }
  if (setting.value().string_value().empty()) return {};
  return {setting};
}

class ExchangeList final : public ListCommand {
 public:
  ExchangeList()
      : ListCommand({{"EXCHANGE"},
                     {"TYPE"},
                     {"BINDINGS", Table::Align::kRight},
                     {"PUBLISH", Table::Align::kRight},
                     {"UNROUTABLE", Table::Align::kRight},
                     {"KIND"},
                     {"ALTERNATE"},
                     {"ARGUMENTS"}}) {}

 protected:
  void declare_options(OptionTable& options) override {
    options.flag(names_,
                 {"names", 0, "", "print only names, one per line, omitting the default exchange"});
    declare_listing(options);
    options.exclusive("names", "json");
  }

  int collect(Console& console, client::Connection& connection) override {
    const auto exchanges = list_all<v1::ExchangeDescription>(connection, each_exchange, OnlyName());
    if (!exchanges) return report(console, "list the exchanges", exchanges.error());
    if (names_) {
      for (const v1::ExchangeDescription& exchange : *exchanges) {
        if (!exchange.name().empty()) console.write(name_line(exchange.name()) + "\n");
      }
      return kExitOk;
    }
    Policies policies;
    std::map<std::string, v1::ExchangeRates> rates;
    const auto listed = run_listing(connection.admin(), [&](RequestSender& session) {
      SEGUE_RETURN_IF_ERROR(each_exchange_rate(session, {}, [&](const v1::ExchangeRates& one) {
        rates[one.name()] = one;
        return Status();
      }));
      return each_policy(session, false, {}, [&](v1::PolicyDefinition policy) {
        // `Policies` is keyed by virtual host. All listed policies belong to the same one, so
        // kDefaultVhost serves as a placeholder key, here and in alternate_of().
        policy.set_vhost(std::string(kDefaultVhost));
        policies.set(policy);
        return Status();
      });
    });
    if (!listed) return report(console, "list the rates and policies", listed.error());
    for (const v1::ExchangeDescription& exchange : *exchanges) {
      if (json_) {
        const auto found = rates.find(exchange.name());
        JsonWriter json = extend_object(
            exchange_json(vhost_, exchange, found == rates.end() ? nullptr : &found->second));
        json.key("effective").raw(json_array(alternate_of(exchange, policies), setting_json));
        objects_.push_back(json.end_object().take());
        continue;
      }
      std::string kind = exchange.durable() ? "durable" : "transient";
      if (exchange.auto_delete()) kind += ", auto-delete";
      if (exchange.internal()) kind += ", internal";
      std::string alternate;
      for (const v1::EffectiveSetting& setting : alternate_of(exchange, policies))
        alternate = fmt::format("{} ({})", setting.value().string_value(), setting.origin());
      add_row({exchange.name().empty() ? "(default)" : exchange.name(), exchange.type(),
               grouped(exchange.bindings()),
               human_rate(rates[exchange.name()].published().per_second()),
               human_rate(rates[exchange.name()].unroutable().per_second()), kind, alternate,
               exchange.arguments().empty() ? "" : json_of(exchange.arguments())},
              /*is_built_in=*/exchange.name().empty() || exchange.name().starts_with("amq."));
    }
    return kExitOk;
  }
};

class ExchangeDelete final : public SessionCommand {
 protected:
  void declare_options(OptionTable& options) override {
    options.positional(name_,
                       {"NAME", "the exchange's name", true, OptionTable::Names::kExchanges});
    options.flag(if_unused_, {"if-unused", 0, "", "fail if the exchange has bindings"});
  }

  int run_with(Console& console, client::Connection& connection) override {
    const auto present = connection.admin().find_exchange(name_);
    if (!present && present.error().code == client::ErrorCode::kNotFound) {
      console.write(fmt::format("exchange {} does not exist\n", printable(name_)));
      found_nothing_ = true;
      return kExitOk;
    }
    const auto status = connection.admin().delete_exchange(name_, if_unused_);
    if (!status) return report(console, fmt::format("delete exchange '{}'", name_), status.error());
    console.write(fmt::format("exchange {} deleted\n", printable(name_)));
    return kExitOk;
  }

 private:
  std::string name_;
  bool if_unused_ = false;
};

}  // namespace

std::vector<CommandEntry> exchange_commands() {
  return {
      {"exchange declare", "create an exchange",
       "The type determines which bindings match a message:\n"
       "  direct             the binding key equals the routing key\n"
       "  fanout             every binding matches\n"
       "  topic              the binding key is a pattern: `*` is one word, `#` is zero or more\n"
       "  headers            the binding arguments match the message headers\n"
       "  x-consistent-hash  a hash of the routing key picks one queue; binding keys are weights.\n"
       "                     Set hash-header or hash-property to hash another value.\n\n"
       "Declaring an existing exchange succeeds if the settings match. Otherwise it fails and "
       "lists "
       "the differences.\n\n"
       "Examples:\n"
       "  segue exchange declare events --type topic\n"
       "  segue exchange declare logs --type fanout --auto-delete\n"
       "  segue exchange declare orders --type direct --alternate unrouted\n"
       "  segue exchange declare work --type x-consistent-hash --argument hash-header=customer\n",
       make_command<ExchangeDeclare>},
      {"exchange list", "list the exchanges",
       "ALTERNATE shows the effective alternate exchange and whether an argument or a policy "
       "set it.\n\n"
       "Example:\n"
       "  segue exchange list --json\n",
       make_command<ExchangeList>},
      {"exchange delete", "delete an exchange and its bindings",
       "Deleting an unknown exchange succeeds and prints a notice.\n\n"
       "Example:\n"
       "  segue exchange delete events --if-unused\n",
       make_command<ExchangeDelete>},
  };
}

}  // namespace segue::cli
