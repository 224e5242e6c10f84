#pragma once

// The client side of `logctl login --sso`: the device flow (RFC 8628), which a node runs with the
// provider on logctl's behalf (docs/operating/sso.md).
//
// logctl does not know the cluster's public key yet, so it authenticates the node as a browser
// does, by its HTTPS certificate. The reply then supplies the key.

#include <atomic>
#include <string>
#include <string_view>

#include "cli/output/terminal.h"
#include "net/client/connection_string.h"
#include "raft/base/error.h"

namespace lignum::cli {

struct DeviceLoginOptions {
  // The result of parse_sso_address().
  std::string url;
  // Empty: the cluster's only provider.
  std::string provider;
  // Empty: the CA certificates of this machine.
  std::string ca_file;
};

// Converts [SCHEME://]HOST[:PORT][/PREFIX] to a URL without a final slash. Without a scheme, HTTPS
// and port 7402 are the defaults. kInvalidArgument for http://, unless the host is this machine.
[[nodiscard]] Result<std::string> parse_sso_address(std::string_view text);

// Prints a link, and blocks until the person has logged in there, the code has expired, or
// `interrupted` is true.
[[nodiscard]] Result<ConnectionString> log_in_with_device_flow(
    const DeviceLoginOptions& options, Terminal& terminal, const std::atomic<bool>& interrupted);

}  // namespace lignum::cli
