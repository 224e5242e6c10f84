#pragma once

// The identity of a request's sender, shared by all protocols. Each front end fills in a Caller,
// and check_access() (access_table.h) decides what it may do.
//
// A node's internal client is the connection through which the node sends requests to itself or to
// other nodes on behalf of users.

#include <fmt/format.h>

#include <memory>
#include <string>
#include <string_view>

#include "net/wire/client_credentials.h"

namespace lignum::server {

// A client's address and credentials.
struct Caller {
  // Special values of `acts_for`: the node itself, and a client that has not logged in.
  static constexpr const char* kNode = "__node";
  static constexpr const char* kAnonymous = "__anonymous";
  // The user name that the access log and the audit log show for a holder of the cluster token.
  static constexpr const char* kToken = "__token";

  // host:port
  std::string address;
  // The client's self-reported name, from its connection handshake or the HTTP User-Agent header.
  // Not verified.
  std::string name;
  // The front end that received the request: "native", "http" or "kafka". Static text.
  std::string_view protocol = "native";
  // The client runs on this machine.
  bool local = false;
  bool encrypted = false;
  // The client has proved that it holds the cluster token (the shared secret that grants full
  // access).
  bool has_token = false;
  // The credentials that the client presented; null without a login.
  std::shared_ptr<const net::Login> login{};
  // True for a node's internal client, which sends requests on behalf of the user `acts_for`.
  bool acts_for_others = false;
  std::string acts_for{};

  // Returns the identity with which a node calls its own services.
  [[nodiscard]] static Caller node() {
    return {.address = {},
            .name = "logd",
            .local = true,
            .has_token = true,
            .acts_for_others = true,
            .acts_for = kNode};
  }

  // Returns a description for logs. The name is untrusted and must be escaped.
  [[nodiscard]] std::string describe() const {
    return name.empty() ? address : fmt::format("{} ({})", address, name);
  }
};

}  // namespace lignum::server
