#include "cli/setup/bundle.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "cli/setup/setup_files.h"
#include "common/json/reader/json_input.h"

namespace segue::cli {

namespace {

constexpr const char* kBundleFormat = "segue bundle 1";

}  // namespace

Result<Bundle> Bundle::read(const std::string& path) {
  SEGUE_ASSIGN_OR_RETURN(text, read_setup_file(path));
  const Status invalid(Code::kInvalidConfig,
                       fmt::format("{} is not an intact bundle of this version; copy the file "
                                   "HOST.bundle that `segue cluster init` wrote",
                                   path));
  const Result<JsonValue> json = parse_json(text);
  if (!json) return invalid;
  Bundle bundle;
  try {
    if (json->at("format") != kBundleFormat) return invalid;
    json->at("host").get_to(bundle.host);
    json->at("node").get_to(bundle.node);
    json->at("router").get_to(bundle.router);
    json->at("retired").get_to(bundle.retired);
    json->at("files").get_to(bundle.files);
    json->at("changed_ms").get_to(bundle.changed_ms);
  } catch (const JsonValue::exception&) {
    return invalid;
  }
  for (const auto& [name, content] : bundle.files) {
    if (name.empty() || name.starts_with('.') || name.find('/') != std::string::npos)
      return invalid;
  }
  return bundle;
}

std::string Bundle::serialize() const {
  const JsonValue json = {{"format", kBundleFormat}, {"host", host},       {"node", node},
                          {"router", router},        {"retired", retired}, {"files", files},
                          {"changed_ms", changed_ms}};
  return json.dump(2, ' ', false, JsonValue::error_handler_t::replace) + "\n";
}

std::string Bundle::file(const std::string& name) const {
  const auto found = files.find(name);
  return found == files.end() ? "" : found->second;
}

}  // namespace segue::cli
