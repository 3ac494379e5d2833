#include "cli/shovel/broker_url.h"

#include <curl/curl.h>
#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <sstream>

#include "cli/args/options.h"
#include "cli/terminal/console.h"
#include "common/crypto/password.h"
#include "common/http_client/http_client.h"
#include "common/text/host_port.h"

namespace segue::cli {

namespace {

constexpr std::size_t kMaxApiResponseBytes = std::size_t{256} << 20;

/// Returns a part of the URL in decoded form, or "" if it is absent.
std::string url_part(CURLU* url, CURLUPart part) {
  char* text = nullptr;
  const bool is_name = part == CURLUPART_SCHEME || part == CURLUPART_HOST || part == CURLUPART_PORT;
  if (curl_url_get(url, part, &text, is_name ? 0 : CURLU_URLDECODE) != CURLUE_OK) return "";
  const std::unique_ptr<char, void (*)(void*)> owner(text, curl_free);
  return text;
}

Status read_tls_parameters(const std::string& query, BrokerUrl& url) {
  std::istringstream parameters(query);
  for (std::string parameter; std::getline(parameters, parameter, '&');) {
    const std::string name = parameter.substr(0, parameter.find('='));
    std::string* const file = name == "cacertfile" ? &url.ca_file
                              : name == "certfile" ? &url.certificate_file
                              : name == "keyfile"  ? &url.key_file
                                                   : nullptr;
    if (file == nullptr || !url.tls || name == parameter) {
      return usage_error(
          "only amqps:// and https:// URLs have parameters: cacertfile=FILE, certfile=FILE and "
          "keyfile=FILE");
    }
    *file = parameter.substr(name.size() + 1);
  }
  if (url.key_file.empty()) url.key_file = url.certificate_file;
  return {};
}

}  // namespace

Result<BrokerUrl> BrokerUrl::parse(const std::string& text, Protocol protocol,
                                   const char* password_variable) {
  const bool is_amqp = protocol == Protocol::kAmqp;
  const std::unique_ptr<CURLU, void (*)(CURLU*)> parts(curl_url(), curl_url_cleanup);
  const bool parsed = curl_url_set(parts.get(), CURLUPART_URL, text.c_str(),
                                   CURLU_NON_SUPPORT_SCHEME | CURLU_PATH_AS_IS) == CURLUE_OK;
  const std::string scheme = url_part(parts.get(), CURLUPART_SCHEME);
  BrokerUrl url;
  url.tls = scheme == (is_amqp ? "amqps" : "https");
  if (!parsed || (!url.tls && scheme != (is_amqp ? "amqp" : "http"))) {
    return usage_error(fmt::format(
        "expected {}, with special characters percent-encoded",
        is_amqp ? "a URL such as amqp://USER:PASSWORD@HOST/VHOST"
                : "the URL of the management API, such as http://USER:PASSWORD@HOST:15672"));
  }
  url.user = url_part(parts.get(), CURLUPART_USER);
  url.password = url_part(parts.get(), CURLUPART_PASSWORD);
  url.names_user = !url.user.empty();
  if (!url.names_user) url.user = kGuestUser;
  if (url.password.empty())
    url.password = environment(password_variable).value_or(url.user == kGuestUser ? url.user : "");
  url.host = url_part(parts.get(), CURLUPART_HOST);
  std::erase_if(url.host, [](char letter) { return letter == '[' || letter == ']'; });
  const int default_port = is_amqp ? (url.tls ? 5671 : 5672) : (url.tls ? 443 : 80);
  const std::string port = url_part(parts.get(), CURLUPART_PORT);
  url.port = static_cast<std::uint16_t>(port.empty() ? default_port : std::stoi(port));
  url.path = url_part(parts.get(), CURLUPART_PATH);
  if (is_amqp && url.path.size() > 1) url.path.erase(0, 1);
  for (const std::string_view ending : {"/", "/api"}) {
    if (!is_amqp && url.path.ends_with(ending)) url.path.resize(url.path.size() - ending.size());
  }
  SEGUE_RETURN_IF_ERROR(read_tls_parameters(url_part(parts.get(), CURLUPART_QUERY), url));
  return url;
}

std::string BrokerUrl::authority() const {
  return make_address("", host, std::to_string(port));
}

void hide_password(char* argument) {
  const std::string_view text = argument;
  const std::size_t scheme_end = text.find("://");
  if (scheme_end == std::string_view::npos) return;
  const std::size_t colon = text.find(':', scheme_end + 1);
  const std::size_t at = text.rfind('@');
  if (at != std::string_view::npos && colon < at)
    std::fill(argument + colon + 1, argument + at, '*');
}

Result<std::string> call_management_api(const BrokerUrl& api, const std::string& path,
                                        const char* method, std::string json) {
  const std::string url =
      fmt::format("{}://{}{}/api/{}", api.tls ? "https" : "http", api.authority(), api.path, path);
  Result<std::string> body = fetch_url(url, {std::chrono::minutes(2),
                                             kMaxApiResponseBytes,
                                             api.user,
                                             api.password,
                                             api.ca_file,
                                             api.certificate_file,
                                             api.key_file,
                                             {},
                                             method,
                                             std::move(json)});
  if (body || body.status().code() == Code::kPreconditionFailed) return body;
  const Status& error = body.status();
  return Status(
      error.code(),
      error.message() +
          (error.code() == Code::kAccessRefused
               ? fmt::format("; check that user '{}' has this password and the tag 'administrator'",
                             api.user)
               : "; check that this is the management API, usually on port 15672"));
}

}  // namespace segue::cli
