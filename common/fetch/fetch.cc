#include "common/fetch/fetch.h"

#include <curl/curl.h>
#include <fmt/core.h>

#include <array>
#include <memory>

#include "common/base/check.h"
#include "common/base/utf8.h"

namespace segue {

namespace {

struct FetchedBody {
  std::size_t max_bytes;
  std::string text = {};
};

std::size_t append_fetched(char* data, std::size_t, std::size_t size, void* context) {
  auto& body = *static_cast<FetchedBody*>(context);
  if (body.text.size() + size > body.max_bytes) return 0;
  body.text.append(data, size);
  return size;
}

int is_fetch_stopped(void* stop, curl_off_t, curl_off_t, curl_off_t, curl_off_t) {
  return static_cast<const std::stop_token*>(stop)->stop_requested() ? 1 : 0;
}

}  // namespace

Result<std::string> fetch_url(const std::string& url, const FetchOptions& options) {
  const std::unique_ptr<CURL, void (*)(CURL*)> curl(curl_easy_init(), curl_easy_cleanup);
  SEGUE_CHECK(curl != nullptr);
  CURLcode code = CURLE_OK;
  const auto set = [&](CURLoption option, auto value) {
    if (code == CURLE_OK) code = curl_easy_setopt(curl.get(), option, value);
  };
  std::array<char, CURL_ERROR_SIZE> error{};
  FetchedBody body{options.max_bytes};
  set(CURLOPT_URL, url.c_str());
  set(CURLOPT_PROTOCOLS_STR, "http,https");
  set(CURLOPT_NOSIGNAL, 1L);
  set(CURLOPT_QUICK_EXIT, 1L);  // a timeout does not wait for a stuck DNS lookup
  set(CURLOPT_CONNECTTIMEOUT, 10L);
  set(CURLOPT_TIMEOUT, static_cast<long>(options.timeout.count()));
  set(CURLOPT_ERRORBUFFER, error.data());
  set(CURLOPT_WRITEFUNCTION, &append_fetched);
  set(CURLOPT_WRITEDATA, &body);
  set(CURLOPT_NOPROGRESS, 0L);
  set(CURLOPT_XFERINFOFUNCTION, &is_fetch_stopped);
  set(CURLOPT_XFERINFODATA, &options.stop);
  if (!url.starts_with("https://")) set(CURLOPT_PROXY, "");
  if (!options.user.empty()) {
    set(CURLOPT_USERNAME, options.user.c_str());
    set(CURLOPT_PASSWORD, options.password.c_str());
  }
  if (!options.ca_file.empty()) {
    set(CURLOPT_CAINFO, options.ca_file.c_str());
    set(CURLOPT_CAPATH, static_cast<const char*>(nullptr));  // trust no other authority
  }
  if (!options.certificate_file.empty()) {
    set(CURLOPT_SSLCERT, options.certificate_file.c_str());
    set(CURLOPT_SSLKEY, options.key_file.c_str());
  }
  const std::unique_ptr<curl_slist, void (*)(curl_slist*)> headers(
      curl_slist_append(nullptr, "Content-Type: application/json"), curl_slist_free_all);
  if (options.method != "GET") set(CURLOPT_CUSTOMREQUEST, options.method.c_str());
  if (!options.json.empty()) {
    set(CURLOPT_HTTPHEADER, headers.get());
    set(CURLOPT_POSTFIELDS, options.json.c_str());
  }
  if (code == CURLE_OK) code = curl_easy_perform(curl.get());
  long status = 0;
  curl_easy_getinfo(curl.get(), CURLINFO_RESPONSE_CODE, &status);
  if (code == CURLE_OK && status / 100 == 2) return std::move(body.text);
  if (code == CURLE_OK && status == 400 && options.method != "GET")
    return Status(Code::kPreconditionFailed, std::move(body.text));
  std::string reason = error[0] == '\0' ? curl_easy_strerror(code) : error.data();
  if (code == CURLE_OK) reason = fmt::format("HTTP status {}", status);
  if (code == CURLE_WRITE_ERROR)
    reason = fmt::format("the response exceeds {} bytes", body.max_bytes);
  return Status(
      status == 401 ? Code::kAccessRefused : Code::kIoError,
      printable(fmt::format("cannot {} {}: {}", options.method == "GET" ? "read" : "change",
                            url.substr(0, url.find('?')), reason)));
}

}  // namespace segue
