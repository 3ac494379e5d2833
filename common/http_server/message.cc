#include "common/http_server/message.h"

#include "common/json/writer/json_output.h"

namespace segue::http {

Response error_response(int status, std::string_view reason) {
  static const std::map<int, const char*> kNames = {
      {400, "bad_request"},         {403, "forbidden"},         {404, "not_found"},
      {405, "method_not_allowed"},  {408, "request_timeout"},   {413, "payload_too_large"},
      {421, "misdirected_request"}, {431, "headers_too_large"}, {503, "service_unavailable"}};
  const auto name = kNames.find(status);
  JsonWriter json;
  json.begin_object().field("error", name == kNames.end() ? "internal_error" : name->second);
  return {status, json.field("reason", reason).end_object().take()};
}

}  // namespace segue::http
