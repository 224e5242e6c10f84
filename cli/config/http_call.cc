#include "cli/config/http_call.h"

#include <curl/curl.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <memory>
#include <string>
#include <string_view>

#include "raft/base/check.h"
#include "storage/object/ca_bundle.h"

namespace lignum::cli {

namespace {

struct HttpTransfer {
  const HttpCall& call;
  CURL* curl;
  HttpResult result{};
};

std::size_t receive_http_body(char* data, std::size_t /*size*/, std::size_t bytes, void* context) {
  auto& [call, curl, result] = *static_cast<HttpTransfer*>(context);
  if (result.body.size() + bytes > call.body_bytes_max) return 0;
  result.body.append(data, bytes);
  CHECK(curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &result.status) == CURLE_OK);
  if (!call.on_line || result.status != 200) return bytes;
  for (std::size_t end = 0; (end = result.body.find('\n')) != std::string::npos;) {
    call.on_line(std::string_view(result.body).substr(0, end));
    result.body.erase(0, end + 1);
  }
  return bytes;
}

int cancel_http_if_set(void* flag, curl_off_t /*unused*/, curl_off_t /*unused*/,
                       curl_off_t /*unused*/, curl_off_t /*unused*/) {
  return static_cast<const std::atomic<bool>*>(flag)->load() ? 1 : 0;
}

}  // namespace

HttpResult send_http(const HttpCall& call, const std::atomic<bool>& cancel) {
  static const CURLcode kStarted = curl_global_init(CURL_GLOBAL_DEFAULT);
  CHECK(kStarted == CURLE_OK);
  std::array<char, CURL_ERROR_SIZE> details{};
  curl_slist* list = nullptr;
  for (const std::string& header : call.headers) list = curl_slist_append(list, header.c_str());
  const std::unique_ptr<curl_slist, void (*)(curl_slist*)> headers(list, curl_slist_free_all);
  const std::unique_ptr<CURL, void (*)(CURL*)> curl(curl_easy_init(), curl_easy_cleanup);
  CHECK(curl != nullptr);
  HttpTransfer transfer{.call = call, .curl = curl.get()};
  const auto set = [&curl](CURLoption option, auto value) {
    CHECK(curl_easy_setopt(curl.get(), option, value) == CURLE_OK);
  };
  set(CURLOPT_URL, call.url.c_str());
  set(CURLOPT_CUSTOMREQUEST, call.method);
  set(CURLOPT_HTTPHEADER, headers.get());
  if (call.body) set(CURLOPT_POSTFIELDS, call.body->c_str());
  if (!call.may_use_proxy) set(CURLOPT_PROXY, "");
  const std::string ca_file = call.ca_file.empty() ? storage::find_ca_bundle() : call.ca_file;
  if (!ca_file.empty()) set(CURLOPT_CAINFO, ca_file.c_str());
  set(CURLOPT_SSL_VERIFYPEER, call.verifies_certificate ? 1L : 0L);
  set(CURLOPT_SSL_VERIFYHOST, call.verifies_certificate ? 2L : 0L);
  set(CURLOPT_USERAGENT, "logctl/" LIGNUM_VERSION);
  set(CURLOPT_NOSIGNAL, 1L);
  // libcurl rejects a timeout of more than 24 days.
  const std::chrono::milliseconds longest = std::chrono::days(1);
  set(CURLOPT_TIMEOUT_MS, static_cast<long>(std::min(call.timeout, longest).count()));
  set(CURLOPT_WRITEFUNCTION, &receive_http_body);
  set(CURLOPT_WRITEDATA, &transfer);
  set(CURLOPT_NOPROGRESS, 0L);
  set(CURLOPT_XFERINFOFUNCTION, &cancel_http_if_set);
  set(CURLOPT_XFERINFODATA, &cancel);
  set(CURLOPT_ERRORBUFFER, details.data());
  HttpResult& result = transfer.result;
  result.code = curl_easy_perform(curl.get());
  CHECK(curl_easy_getinfo(curl.get(), CURLINFO_RESPONSE_CODE, &result.status) == CURLE_OK);
  if (result.code != CURLE_OK)
    result.error = details[0] != 0 ? details.data() : curl_easy_strerror(result.code);
  return result;
}

}  // namespace lignum::cli
