#pragma once

// A minimal HTTP server that receives the alert notifications of `jepsen live`.

#include <chrono>
#include <optional>
#include <string>

#include "jepsen/live/process.h"

namespace lignum::jepsen::live {

// Not thread-safe. Requests wait in the listen queue until receive() is called.
class WebhookReceiver {
 public:
  // Listens on a free port of an IPv4 address.
  explicit WebhookReceiver(const std::string& address);

  [[nodiscard]] const std::string& url() const { return url_; }
  // Acknowledges one request and returns its body. Returns nullopt if none begins within `timeout`,
  // or if it is incomplete; its sender then repeats it.
  [[nodiscard]] std::optional<std::string> receive(std::chrono::milliseconds timeout);

 private:
  cluster::Handle listener_;
  std::string url_;
};

}  // namespace lignum::jepsen::live
