#include "node/catalog/last_start/last_start.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <optional>
#include <set>
#include <utility>

#include "common/catalog/catalog_state.h"
#include "common/text/parse_integer.h"
#include "storage/directory/checksummed_text.h"

namespace segue::node {
namespace {

constexpr std::string_view kLastStartTitle = "segue-definitions 1";

/// Returns true for the default virtual host without limits, which a later file may still set.
bool states_nothing(const DefinedObject& object, const std::vector<DefinitionPart>& parts) {
  return object.operation.has_declare_vhost() && object.vhost == kDefaultVhost &&
         std::ranges::count_if(parts, [](const auto& part) { return !part.text.empty(); }) == 1;
}

}  // namespace

Status LastStart::load(std::string_view record) {
  Status damaged(Code::kCorruption, "the file is damaged, or from a newer version");
  std::string_view lines = storage::checked_lines(record).value_or("");
  if (storage::take_line(lines, "") != kLastStartTitle) return damaged;
  const auto salt =
      parse_integer<std::uint64_t>(storage::take_line(lines, "salt: ").value_or(""), 16);
  if (!salt) return damaged;
  std::map<std::uint64_t, std::uint64_t> versions;
  while (const std::optional<std::string_view> line = storage::take_line(lines, "")) {
    const std::size_t space = line->find(' ');
    const auto key = parse_integer<std::uint64_t>(line->substr(0, space), 16);
    const auto version = parse_integer<std::uint64_t>(line->substr(space + 1), 16);
    if (space == std::string_view::npos || !key || !version) return damaged;
    versions[*key] = *version;
  }
  salt_ = *salt;
  versions_ = std::move(versions);
  is_known_ = true;
  return {};
}

void LastStart::compare_with(const std::vector<DefinitionsDocument>& documents) {
  const std::map<std::uint64_t, std::uint64_t> before = std::exchange(versions_, {});
  std::set<std::uint64_t> objects;
  for (std::size_t document = 0; document < documents.size(); ++document) {
    if (documents[document].only_without_users) continue;
    for (const DefinedObject& object :
         objects_of(documents[document].read.definitions, std::string(kDefaultVhost))) {
      const std::vector<DefinitionPart> parts = parts_of(object);
      // Of two objects with one name, the first counts.
      if (objects.contains(parts.front().key)) continue;
      if (!states_nothing(object, parts)) objects.insert(parts.front().key);
      for (const DefinitionPart& part : parts) {
        const auto known = before.find(part.key);
        // A limit that the files have never set belongs to whoever sets it at run time.
        if (part.text.empty() && known == before.end()) continue;
        const std::uint64_t version = part.version(salt_);
        const bool changed = is_known_ && (known == before.end() || known->second != version);
        versions_[part.key] = changed ? 0 : version;
        changes_.erase(part.key);
        if (changed) changes_.emplace(part.key, Change{document, version});
      }
    }
  }
}

std::string LastStart::record() const {
  std::string text = fmt::format("{}\nsalt: {:016x}\n", kLastStartTitle, salt_);
  for (const auto& [key, version] : versions_)
    fmt::format_to(std::back_inserter(text), "{:016x} {:016x}\n", key, version);
  return storage::with_checksum(std::move(text));
}

std::vector<DefinitionPart> LastStart::changed_parts(std::size_t document,
                                                     const DefinedObject& object) const {
  if (changes_.empty()) return {};
  std::vector<DefinitionPart> parts = parts_of(object);
  std::erase_if(parts, [&](const DefinitionPart& part) {
    const auto change = changes_.find(part.key);
    return change == changes_.end() || change->second.document != document;
  });
  return parts;
}

void LastStart::postpone(std::size_t document, const DefinedObject& object) {
  for (const DefinitionPart& part : changed_parts(document, object))
    changes_.at(part.key).version = 0;
}

void LastStart::finish() {
  if (has_changes()) {
    for (const auto& [key, change] : std::exchange(changes_, {})) versions_[key] = change.version;
    save_(record());
  }
  versions_.clear();
}

}  // namespace segue::node
