#include "common/config/yaml_text.h"

#include <gtest/gtest.h>

#include <limits>
#include <nlohmann/json.hpp>
#include <string>

#include "common/definitions/definitions.h"

namespace segue {
namespace {

/// Converts JSON to YAML and round-trips it through the YAML parser.
std::string again(const std::string& json) {
  const auto value = parse_json(json);
  EXPECT_TRUE(value) << value.status().message();
  const std::string yaml = yaml_text(*value);
  const auto read = parse_yaml(yaml);
  EXPECT_TRUE(read) << yaml << read.status().message();
  if (read) {
    EXPECT_EQ(yaml_text(*read), yaml);
  }
  return yaml;
}

TEST(YamlText, ConvertsJson) {
  EXPECT_EQ(
      again(R"({"a": 1, "list": [{"x": true, "z": []}, 2, [3, 4]], "empty": {}, "nil": null})"),
      "a: 1\nlist:\n  - x: true\n    z: []\n  - 2\n  - - 3\n    - 4\nempty: {}\nnil: null\n");
}

TEST(YamlText, QuotesAmbiguousStrings) {
  EXPECT_EQ(again(R"({"a": "1", "b": "true", "c": "", "d": "a: b", "e": "x-y.z", "f": "no",
                      "g": "#", "h": "*.eu", "i": "\u0001\n", "true": 1.5, "k": -3, "l": 1e300})"),
            "a: \"1\"\nb: \"true\"\nc: \"\"\nd: \"a: b\"\ne: x-y.z\nf: \"no\"\ng: \"#\"\n"
            "h: \"*.eu\"\ni: \"\\u0001\\n\"\n\"true\": 1.5\nk: -3\nl: 1e+300\n");
}

TEST(YamlText, ParsesHandWrittenYaml) {
  const auto value = parse_yaml(
      "# a comment\nqueues:\n- {name: orders, durable: true}\n"
      "- name: 'true'\n  ttl: 5\n  none:\n  text: |\n    1\n");
  ASSERT_TRUE(value) << value.status().message();
  EXPECT_EQ(yaml_text(*value),
            "queues:\n  - name: orders\n    durable: true\n  - name: \"true\"\n    ttl: 5\n"
            "    none: null\n    text: \"1\\n\"\n");
}

TEST(YamlText, EditingKeepsTheTextOfEveryValue) {
  EXPECT_EQ(parse_yaml("[007, 1.10, 1e3, True, 7, 1.5, true]")->dump(),
            R"(["007","1.10","1e3","True",7,1.5,true])");
}

TEST(YamlText, TypedValuesFollowTheCoreSchemaOfYaml12) {
  const auto typed = [](const char* text) { return *parse_typed_yaml(text, "", {}); };
  EXPECT_EQ(typed("[True, FALSE, Null, ~, 007, +5, -0, 0x1F, 0o17, .5, 1., 1e3]").dump(),
            "[true,false,null,null,7,5,0,31,15,0.5,1.0,1000.0]");
  EXPECT_EQ(typed("[yes, off, tRue, 1_000, 0b1, 0x, 1.2.3, 12:30, ., '7']").dump(),
            R"(["yes","off","tRue","1_000","0b1","0x","1.2.3","12:30",".","7"])");
  EXPECT_EQ(typed("-.inf").get<double>(), -std::numeric_limits<double>::infinity());
  EXPECT_EQ(big_integer_digits(typed("+012345678901234567890")), "12345678901234567890");
}

TEST(YamlText, ReportsErrorPositions) {
  EXPECT_EQ(parse_yaml("a: 1\na: 2\n").status().message().find("2:1: key 'a': duplicate key"), 0u);
  EXPECT_NE(parse_yaml("a: [1\n").status().message().find(": YAML syntax: "), std::string::npos);
  EXPECT_NE(parse_yaml("a: &x 1\n").status().message().find("anchors"), std::string::npos);
}

TEST(YamlText, DefinitionsErrorsNameTheFileOnce) {
  const auto error = [](const char* text) {
    return read_definitions(text, {.name = "bad.yaml"}).status().message();
  };
  EXPECT_EQ(error("a: 1\nb: &x 1\n"),
            "bad.yaml:2:4: anchors (&name) are not supported; write the value out, or quote a "
            "value that starts with &");
  EXPECT_EQ(error("a: 1\nb: 2\n]\n").find("bad.yaml:3:1: YAML syntax: "), 0u);
  EXPECT_EQ(error("queues: 3\n").find("bad.yaml: queues is a number"), 0u);
  EXPECT_EQ(error("{").find("bad.yaml: "), 0u);
}

TEST(YamlText, JsonAndYamlDefinitionsAreEquivalent) {
  const auto created = read_definitions(
      R"({"exchanges": [{"name": "events \"1\"", "type": "topic"}],
          "queues": [{"name": "5", "arguments": {"x-max-priority": 5, "x-overflow": "drop-head"}},
                     {"name": "\u00e4"}],
          "bindings": [{"source": "events \"1\"", "destination": "5", "routing_key": "*.#",
                        "arguments": {"x": null}}]})",
      {});
  ASSERT_TRUE(created) << created.status().message();
  const Definitions& definitions = created->definitions;
  const std::string yaml = definitions_yaml(definitions);
  const auto read = read_definitions(yaml, {});
  ASSERT_TRUE(read) << yaml << read.status().message();
  EXPECT_EQ(definitions_json(read->definitions), definitions_json(definitions));
  const auto wrong = read_definitions("queues: 3\n", {});
  EXPECT_FALSE(wrong);
}

}  // namespace
}  // namespace segue
