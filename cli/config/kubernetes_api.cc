#include "cli/config/kubernetes_api.h"

#include <curl/curl.h>
#include <fmt/format.h>

#include <atomic>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/parse_options.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <boost/system/error_code.hpp>
#include <chrono>
#include <cstddef>
#include <cstdlib>
#include <string>
#include <string_view>

#include "cli/config/http_call.h"
#include "cli/config/text_file.h"
#include "raft/base/error.h"
#include "storage/text/encoding.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

namespace {

constexpr std::chrono::seconds kKubernetesTimeout{15};

std::string kubernetes_variable(const char* name, const char* otherwise) {
  // NOLINTNEXTLINE(concurrency-mt-unsafe): nothing changes the environment
  const char* const value = std::getenv(name);
  return value != nullptr && *value != '\0' ? value : otherwise;
}

// Returns null if the text is not JSON.
boost::json::value parse_kubernetes_json(std::string_view text) {
  boost::system::error_code error;
  boost::json::parse_options options;
  options.max_depth = 128;  // The managedFields of an object nest deeply.
  return boost::json::parse(text, error, {}, options);
}

const boost::json::value& value_at(const boost::json::value& value, JsonPath path) {
  static const boost::json::value kNull;
  const boost::json::value* found = &value;
  for (const std::string_view name : path) {
    found = found->is_object() ? found->get_object().if_contains(name) : nullptr;
    if (found == nullptr) return kNull;
  }
  return *found;
}

}  // namespace

Result<KubernetesApi> KubernetesApi::in_pod(const std::atomic<bool>& cancel) {
  const std::string host = kubernetes_variable("KUBERNETES_SERVICE_HOST", "");
  if (host.empty()) {
    return fail(
        Errc::kInvalidArgument,
        "KUBERNETES_SERVICE_HOST is not set; logctl reaches the Kubernetes API only from a pod");
  }
  return KubernetesApi(
      fmt::format("https://{}:{}/api/v1/", host.contains(':') ? "[" + host + "]" : host,
                  kubernetes_variable("KUBERNETES_SERVICE_PORT", "443")),
      kubernetes_variable("LOGCTL_KUBERNETES_ACCOUNT",
                          "/var/run/secrets/kubernetes.io/serviceaccount"),
      cancel);
}

Result<boost::json::value> KubernetesApi::send(HttpCall call) const {
  const auto failed = [&call](std::string_view why, Errc code = Errc::kUnavailable) {
    return fail(code, fmt::format("the Kubernetes API at {}: {}",
                                  call.url.substr(0, call.url.find('?')), visible(why)));
  };
  call.url = url_ + call.url;
  // The kubelet replaces the token before it expires.
  TRY_ASSIGN(token, read_text_file(account_ + "/token"));
  if (!token)
    return failed(fmt::format("there is no token in {}; mount a service account", account_));
  call.headers.push_back(fmt::format("Authorization: Bearer {}", strip(*token)));
  call.ca_file = account_ + "/ca.crt";
  call.timeout += kKubernetesTimeout;
  call.body_bytes_max = std::size_t{16} << 20;
  const HttpResult result = send_http(call, *cancel_);
  if (result.code != CURLE_OK) return failed(result.error);
  boost::json::value reply = parse_kubernetes_json(result.body);
  if (result.status == 200 && (reply.is_object() || call.on_line)) return reply;
  return failed(fmt::format("status {}: {}", result.status, text_at(reply, {"message"})),
                result.status == 410 ? Errc::kTrimmed : Errc::kUnavailable);
}

Result<boost::json::value> KubernetesApi::get(const std::string& path) const {
  return send({.url = path});
}

Result<void> KubernetesApi::patch(const std::string& path,
                                  const boost::json::object& changes) const {
  TRY(send({.url = path,
            .method = "PATCH",
            .headers = {"Content-Type: application/merge-patch+json"},
            .body = boost::json::serialize(changes)}));
  return {};
}

Result<void> KubernetesApi::watch(const std::string& path, std::chrono::seconds time,
                                  const OnEvent& on_event) const {
  Result<void> outcome;
  const auto on_line = [&](std::string_view line) {
    const boost::json::value event = parse_kubernetes_json(line);
    const boost::json::value& object = value_at(event, {"object"});
    if (const std::string type = text_at(event, {"type"}); !type.empty() && type != "ERROR")
      return on_event(type, object);
    outcome = fail(
        value_at(object, {"code"}) == boost::json::value(410) ? Errc::kTrimmed : Errc::kUnavailable,
        "the Kubernetes API has ended a watch: " + visible(text_at(object, {"message"})));
  };
  TRY(send({.url = fmt::format("{}&watch=1&timeoutSeconds={}", path, time.count()),
            .timeout = time,
            .on_line = on_line}));
  return outcome;
}

std::string text_at(const boost::json::value& value, JsonPath path) {
  const auto* const text = value_at(value, path).if_string();
  return text != nullptr ? std::string(*text) : std::string();
}

const boost::json::object& object_at(const boost::json::value& value, JsonPath path) {
  static const boost::json::object kEmpty;
  const auto* const object = value_at(value, path).if_object();
  return object != nullptr ? *object : kEmpty;
}

const boost::json::array& array_at(const boost::json::value& value, JsonPath path) {
  static const boost::json::array kEmpty;
  const auto* const array = value_at(value, path).if_array();
  return array != nullptr ? *array : kEmpty;
}

}  // namespace lignum::cli
