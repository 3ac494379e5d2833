// Checks that `segue ... --json` prints exactly the fields listed in docs/reference/cli.md.
// tests/operations/cli/test_cli_json.py checks the objects that the CLI shares with the HTTP API.

#include <gtest/gtest.h>

#include <fstream>
#include <map>
#include <nlohmann/json.hpp>
#include <regex>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/json/reader/json_input.h"
#include "tests/fakes/process.h"
#include "tests/fakes/test_cluster.h"

namespace segue {
namespace {

using Names = std::set<std::string>;

Names names_in(const std::string& text) {
  static const std::regex code("`([a-z0-9_]+)`");
  Names names;
  for (std::sregex_iterator at(text.begin(), text.end(), code), end; at != end; ++at) {
    names.insert((*at)[1]);
  }
  return names;
}

struct Field {
  bool always = true;  // false for an optional field, whose text in cli.md starts with "only"
  Names nested;        // the nested JSON fields that cli.md lists for this field
  bool has_schema = false;
};

/// Parses the field table under `heading` in docs/reference/cli.md.
std::map<std::string, Field> documented(const std::string& heading) {
  std::ifstream in(std::string(SEGUE_SOURCE_DIR) + "/docs/reference/cli.md");
  std::map<std::string, Field> fields;
  std::string line;
  bool inside = false;
  while (std::getline(in, line)) {
    if (line.starts_with("## ")) inside = line == "## " + heading;
    const std::size_t second = line.find(" | ", 2);
    if (!inside || !line.starts_with("| `") || second == std::string::npos) continue;
    for (const std::string& field : names_in(line.substr(0, second))) {
      fields[field] = {line.find(" | only ", second) != second, names_in(line.substr(second)),
                       std::regex_search(line, std::regex("arrays? of `[A-Z]"))};
    }
  }
  EXPECT_FALSE(fields.empty()) << "docs/reference/cli.md has no table below '" << heading << "'";
  return fields;
}

class JsonFields : public testing::Test {
 protected:
  JsonFields()
      : up_("segue", {"up", "--nodes", "1", "--data-dir", directory_.path() + "/data", "--endpoint",
                      "ipc://" + directory_.path() + "/r1"}) {}

  void SetUp() override { ASSERT_TRUE(up_.wait_for_stdout("READY")) << up_.stderr_text(); }

  std::string run(const std::vector<std::string>& arguments, int expected = 0) {
    Process process("segue", arguments, {"SEGUE_ROUTER=ipc://" + directory_.path() + "/r1"});
    process.close_input();
    EXPECT_EQ(process.wait(), expected)
        << testing::PrintToString(arguments) << process.stderr_text();
    return process.stdout_text();
  }

  /// Expects the commands together to print every required field and no undocumented field.
  void expect_documented(const std::string& heading,
                         const std::vector<std::vector<std::string>>& commands, int code = 0) {
    SCOPED_TRACE(heading);
    const auto fields = documented(heading);
    Names printed;
    for (const auto& command : commands) {
      const auto parsed = parse_json(run(command, code));
      ASSERT_TRUE(parsed.is_ok()) << parsed.status().to_string();
      std::vector<const JsonValue*> objects;
      if (!parsed->is_array())
        objects.push_back(&*parsed);
      else
        for (const JsonValue& item : *parsed) objects.push_back(&item);
      for (const JsonValue* object : objects) {
        ASSERT_TRUE(object->is_object());
        for (const auto& [name, value] : object->items()) {
          printed.insert(name);
          const auto row = fields.find(name);
          if (row == fields.end()) {
            ADD_FAILURE() << "'" << name << "' is printed but not documented";
          } else {
            expect_named(row->second, name, value);
          }
        }
      }
    }
    for (const auto& [name, field] : fields) {
      EXPECT_TRUE(!field.always || printed.contains(name))
          << "'" << name << "' is documented but not printed";
    }
  }

  std::string data() const { return directory_.path() + "/data"; }

  const TempDir directory_;
  Process up_;

 private:
  /// Expects the fields of an array's elements to be documented in the array's table row, unless
  /// that row refers to a schema of the HTTP API.
  static void expect_named(const Field& row, const std::string& field, const JsonValue& value) {
    if (!value.is_array() || row.has_schema) return;
    for (const JsonValue& item : value) {
      if (!item.is_object()) continue;
      for (const auto& [name, inner] : item.items()) {
        EXPECT_TRUE(row.nested.contains(name))
            << "'" << name << "' of '" << field << "' is printed but not documented";
      }
    }
  }
};

TEST_F(JsonFields, OnlineCommandsMatchTheDocumentation) {
  expect_documented("queue declare --json", {{"queue", "declare", "q", "--json"}});
  run({"queue", "declare", "other"});
  run({"publish", "--queue", "q", "--body", "hello"});
  expect_documented("status --json", {{"status", "--json"}});
  expect_documented(
      "rebalance --json, cluster apply --json, shard move --json, node add|drain|remove --json",
      {{"rebalance", "--dry-run", "--json"}});
  expect_documented("top --json", {{"top", "--json"}});
  expect_documented("move --json", {{"move", "q", "--to-queue", "other", "--dry-run", "--json"}});
  expect_documented(
      "queue purge --json, queue cancel-delayed --json",
      {{"queue", "purge", "q", "--json"}, {"queue", "cancel-delayed", "q", "--all", "--json"}});
  expect_documented("queue retry --json", {{"queue", "retry", "q", "--json"}});
}

TEST_F(JsonFields, MaintenanceCommandsMatchTheDocumentation) {
  run({"queue", "declare", "q"});
  run({"publish", "--queue", "q", "--body", "hello"});
  expect_documented("backup --online --json",
                    {{"backup", "--online", directory_.path() + "/online", "--json"}});
  up_.terminate();
  ASSERT_EQ(up_.wait(), 0);
  const std::string node = data() + "/n1";
  expect_documented("check --json", {{"check", node, "--json"}});
  expect_documented("check --repair --json", {{"check", node, "--repair", "--dry-run", "--json"}});
  expect_documented(
      "backup --json, restore --json",
      {{"backup", node, directory_.path() + "/backup", "--json"},
       {"restore", directory_.path() + "/backup", directory_.path() + "/again", "--json"}});
}

}  // namespace
}  // namespace segue
