#pragma once

#include <fmt/format.h>

#include <memory>
#include <string>

#include "net/wire/login.h"

namespace lignum::server {

// Who sent a request, whatever the protocol.
struct Caller {
  // In place of a user, for requests of a node's own client: the node itself, and clients without a
  // login.
  static constexpr const char* kNode = "__node";
  static constexpr const char* kAnybody = "__anybody";

  // host:port
  std::string address;
  // What the client calls itself, in its hello or in the HTTP header User-Agent. Nothing proves it.
  std::string name;
  // The client runs on this machine.
  bool local = false;
  bool encrypted = false;
  // It has proved that it has the cluster's token.
  bool has_token = false;
  // What it has shown; null without a login.
  std::shared_ptr<const net::Login> login{};
  // It is the client of a node and asks for others; the user for whom it sent this request.
  bool acts_for_others = false;
  std::string acts_for{};

  // The node itself, where it asks its own services.
  [[nodiscard]] static Caller node() {
    return {.address = {},
            .name = "logd",
            .local = true,
            .has_token = true,
            .acts_for_others = true,
            .acts_for = kNode};
  }

  // For logs. The name may contain anything: escape it.
  [[nodiscard]] std::string describe() const {
    return name.empty() ? address : fmt::format("{} ({})", address, name);
  }
};

}  // namespace lignum::server
