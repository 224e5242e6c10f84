// `logctl ready`: the HTTP probes of a node, for containers that have neither a shell nor curl.

#include <curl/curl.h>
#include <fmt/format.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/config/cluster_access.h"
#include "cli/config/flag_value.h"
#include "cli/config/http_call.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "net/client/client.h"
#include "net/client/connection_string.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/io/sleep.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

namespace {

constexpr const char* kReadyHelp = R"(
Requests /readyz, or /livez, from the HTTP port of a node and prints the reply. The exit status is
0 if the status is 200. It is 1 for any other status, and if the node does not reply.

Without URL, ready checks every address of your login, context or --endpoints, and asks each node
for its HTTP port. If you have none of these, it checks localhost:7402.

Without http:// or https://, ready tries HTTPS, and then plain HTTP if the node does not speak TLS.
The HTTP request uses no proxy, sends no credentials, and does not verify the node's certificate.

Examples:
  logctl ready                          # the nodes of your login
  logctl ready localhost                # the health check of a container
  logctl ready node2 --wait 10m         # before you restart the next node
  logctl ready http://127.0.0.1:8080 --live)";

constexpr std::string_view kProbePort = "7402";
constexpr std::chrono::milliseconds kProbeRetryEvery{250};
// The last request of --wait gets this much time, so that its result is meaningful.
constexpr std::chrono::milliseconds kProbeTimeoutMin{1000};
// The rest of a reply is discarded.
constexpr std::size_t kProbeReplyBytesMax = 1024;

struct ReadyOptions {
  // Each URL is tried only if the TLS handshake with the previous one fails.
  std::vector<std::string> urls;
  // If false, `urls` are those of the local node, and apply only if no cluster is chosen.
  bool has_url = false;
  bool live = false;
  // Zero: a single attempt.
  std::chrono::milliseconds wait{0};
};

// Returns ReadyOptions::urls for the argument [SCHEME://]HOST[:PORT][/PREFIX].
Result<std::vector<std::string>> probe_urls(std::string_view text, std::string_view path) {
  const std::size_t scheme_end = text.find("://");
  const bool has_scheme = scheme_end != std::string_view::npos;
  const std::string_view scheme = has_scheme ? text.substr(0, scheme_end) : "https";
  const std::string_view rest = has_scheme ? text.substr(scheme_end + 3) : text;
  std::string host(rest.substr(0, rest.find('/')));
  // The message omits the argument, which may contain a password.
  if ((scheme != "http" && scheme != "https") || host.empty() ||
      rest.find_first_of("@?# ") != std::string_view::npos) {
    return fail(Errc::kInvalidArgument,
                "invalid URL; expected HOST, HOST:PORT or https://HOST:PORT, without credentials "
                "or a query");
  }
  std::string_view prefix = rest.substr(host.size());
  for (const std::string_view ending : {std::string_view("/"), path}) {
    if (prefix.ends_with(ending)) prefix.remove_suffix(ending.size());
  }
  // An IPv6 address contains colons, and is enclosed in brackets.
  const bool has_port = host.contains(':') && !host.ends_with(']');
  if (!has_scheme && !has_port) host += fmt::format(":{}", kProbePort);
  std::vector<std::string> urls = {fmt::format("{}://{}{}{}", scheme, host, prefix, path)};
  if (!has_scheme) urls.push_back(fmt::format("http://{}{}{}", host, prefix, path));
  return urls;
}

struct ProbeReply {
  std::string url;
  CURLcode code = CURLE_OK;
  // The HTTP status, or 0 if the request has failed.
  long status = 0;
  // The first line of the body, or the reason why the request has failed.
  std::string text;
};

ProbeReply send_probe(const std::string& url, std::chrono::milliseconds timeout,
                      const std::atomic<bool>& interrupted) {
  const HttpResult result =
      send_http({.url = url, .verifies_certificate = false, .timeout = timeout}, interrupted);
  const bool failed = result.code != CURLE_OK;
  const std::string& text = failed ? result.error : result.body;
  return {
      .url = url,
      .code = result.code,
      .status = failed ? 0 : result.status,
      .text = visible(text.substr(0, std::min(text.find_first_of("\r\n"), kProbeReplyBytesMax)))};
}

ProbeReply probe_node(const std::vector<std::string>& urls, std::chrono::milliseconds timeout,
                      const std::atomic<bool>& interrupted) {
  ProbeReply reply;
  for (const std::string& url : urls) {
    reply = send_probe(url, timeout, interrupted);
    if (reply.code != CURLE_SSL_CONNECT_ERROR) break;
  }
  return reply;
}

std::string_view probe_path(const ReadyOptions& options) {
  return options.live ? "/livez" : "/readyz";
}

// Returns ReadyOptions::urls for the node whose client address is `endpoint`.
Result<std::vector<std::string>> urls_of_endpoint(const Runtime& runtime,
                                                  const std::string& endpoint,
                                                  std::string_view path) {
  constexpr std::chrono::milliseconds kAskWithin{2000};
  ClientOptions access = runtime.global.access.client();
  access.endpoints = {endpoint};
  access.connect_timeout = std::min<std::chrono::milliseconds>(runtime.global.timeout, kAskWithin);
  access.request_timeout = access.connect_timeout;
  const auto client = runtime.connect(std::move(access));
  const Result<NodeStat> stat = client ? (*client)->stat() : std::unexpected(client.error());
  const std::string host = endpoint.substr(0, endpoint.rfind(':'));
  if (stat && stat->http_port != 0)
    return probe_urls(fmt::format("{}:{}", host, stat->http_port), path);
  // A node cannot tell while it starts, or if it runs version 1.0.0. With another client port, the
  // default HTTP port may belong to a different node.
  if (endpoint.ends_with(":7400")) return probe_urls(host, path);
  if (!stat) return std::unexpected(stat.error());
  return fail(Errc::kUnsupported, "it reports no HTTP port; see its setting 'http'");
}

std::string probe_failure(const ProbeReply& reply) {
  // libcurl reports a reply that is not HTTP as HTTP/0.9.
  if (reply.code == CURLE_UNSUPPORTED_PROTOCOL) {
    return fmt::format("{} does not speak HTTP; use the node's HTTP port, by default {}", reply.url,
                       kProbePort);
  }
  if (reply.code != CURLE_OK) return fmt::format("no reply from {}: {}", reply.url, reply.text);
  return fmt::format("{} returned status {}{}{}", reply.url, reply.status,
                     reply.text.empty() ? "" : ": ", reply.text);
}

// Probes the node at `endpoint`, or at `options.urls` if that is empty.
ProbeReply probe_endpoint(const Runtime& runtime, const ReadyOptions& options,
                          const std::string& endpoint, std::chrono::milliseconds timeout) {
  if (endpoint.empty()) return probe_node(options.urls, timeout, runtime.interrupted);
  const auto urls = urls_of_endpoint(runtime, endpoint, probe_path(options));
  if (!urls)
    return {.url = endpoint, .code = CURLE_COULDNT_CONNECT, .text = urls.error().message()};
  return probe_node(*urls, timeout, runtime.interrupted);
}

// Calls probe_endpoint() until the node passes or `deadline` is reached. Prints the result, and
// returns true if the node has passed.
bool check_node(const Runtime& runtime, const ReadyOptions& options, const std::string& endpoint,
                std::chrono::steady_clock::time_point deadline) {
  using std::chrono::steady_clock;
  constexpr long kStatusOk = 200;
  const bool waits = options.wait.count() > 0;
  // The errors of libcurl contain timings, so only the node's own replies are compared.
  std::optional<std::string> reported;
  for (;;) {
    const auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline - steady_clock::now());
    std::chrono::milliseconds timeout = runtime.global.timeout;
    if (waits) timeout = std::min(timeout, std::max(left, kProbeTimeoutMin));
    const ProbeReply reply = probe_endpoint(runtime, options, endpoint, timeout);
    if (reply.status == kStatusOk) {
      const bool is_one_of_many = runtime.global.access.endpoints.size() > 1;
      runtime.terminal.data((is_one_of_many ? endpoint + ": " : "") + reply.text + "\n");
      return true;
    }
    if (runtime.interrupted || reply.code == CURLE_URL_MALFORMAT ||
        steady_clock::now() >= deadline) {
      runtime.terminal.error(
          fmt::format("not {}: {}", options.live ? "live" : "ready", probe_failure(reply)));
      return false;
    }
    const std::string reason = reply.code == CURLE_OK ? reply.text : std::string();
    if (std::exchange(reported, reason) != reason) {
      runtime.terminal.status("waiting: " + probe_failure(reply));
    }
    interruptible_sleep(kProbeRetryEvery);
  }
}

// Every failed check has exit code 1, because Docker reserves 2 and defines no others.
Outcome run_ready(Runtime& runtime, const ReadyOptions& options) {
  std::vector<std::string> endpoints = {""};
  if (!options.has_url) {
    TRY(load_access(runtime));
    const ClusterAccess& access = runtime.global.access;
    // The local node would log a request without credentials as a refused client.
    if (access.identifies() || access.endpoints != std::vector{std::string(kDefaultEndpoint)})
      endpoints = access.endpoints;
  }
  const auto deadline = std::chrono::steady_clock::now() + options.wait;
  bool all_passed = true;
  for (const std::string& endpoint : endpoints) {
    all_passed = check_node(runtime, options, endpoint, deadline) && all_passed;
    if (runtime.interrupted) return ExitCode::kFailed;
  }
  return all_passed ? ExitCode::kOk : ExitCode::kFailed;
}

class ReadyCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    CLI::App* ready = app.add_subcommand("ready", "Check whether nodes are ready, over HTTP");
    ready->add_option("URL", url_,
                      "The node's HTTP address: a URL or HOST[:PORT] [the nodes of your login]");
    ready->add_flag("--live", live_, "Check only that the process is alive");
    ready->add_option("--wait", wait_, "Retry until the check passes, for at most this long: 5m");
    ready->footer(kReadyHelp);
  }

  Result<Action> prepare(const CLI::App& /*parsed*/, WallTime /*now*/) const override {
    ReadyOptions options{.urls = {}, .has_url = url_.has_value(), .live = live_};
    TRY_ASSIGN(urls, probe_urls(url_.value_or("localhost"), probe_path(options)));
    options.urls = std::move(urls);
    if (wait_) {
      TRY_ASSIGN(wait, flag_value("--wait", parse_wait(*wait_)));
      options.wait = wait;
    }
    return [options](Runtime& runtime) { return run_ready(runtime, options); };
  }

 private:
  std::optional<std::string> url_;
  bool live_ = false;
  std::optional<std::string> wait_;
};

}  // namespace

std::unique_ptr<Command> make_ready_command() { return std::make_unique<ReadyCommand>(); }

}  // namespace lignum::cli
