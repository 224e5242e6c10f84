#pragma once

// The HTTP requests of logctl: to a node's probes, for a login, and to the Kubernetes API.

#include <curl/curl.h>

#include <atomic>
#include <chrono>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/function.h"

namespace lignum::cli {

struct HttpCall {
  std::string url;
  const char* method = "GET";
  // Each as "Name: value".
  std::vector<std::string> headers{};
  std::optional<std::string> body{};
  // The trusted CA certificates. Empty: those of the host.
  std::string ca_file{};
  bool verifies_certificate = true;
  // Whether https_proxy and the related variables apply.
  bool may_use_proxy = false;
  // The time limit of the whole request.
  std::chrono::milliseconds timeout{};
  // The request fails with CURLE_WRITE_ERROR if HttpResult::body would become larger.
  std::size_t body_bytes_max = std::size_t{4} << 20;
  // If set, it receives each line of a reply with the status 200 as it arrives, and only the rest
  // remains in the body.
  CopyableFunction<void(std::string_view line)> on_line{};
};

struct HttpResult {
  CURLcode code = CURLE_OK;
  // Why the request has failed, unless `code` is CURLE_OK.
  std::string error{};
  // 0 if no reply has begun.
  long status = 0;
  std::string body{};
};

// Blocks until the request ends, or for at most a second after `cancel` has become true. Follows no
// redirects. Thread-safe.
[[nodiscard]] HttpResult send_http(const HttpCall& call, const std::atomic<bool>& cancel);

}  // namespace lignum::cli
