#include "jepsen/live/operator.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <chrono>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/live/disk_and_network.h"
#include "jepsen/live/live_cluster.h"
#include "jepsen/live/process.h"
#include "jepsen/live/workload.h"
#include "net/client/client.h"
#include "net/client/connection_string.h"
#include "raft/base/check.h"

namespace lignum::jepsen::live {

cluster::RunResult run_for(cluster::ProcessOptions options, std::chrono::milliseconds timeout) {
  constexpr std::chrono::seconds kExitTimeout{5};
  const cluster::TemporaryDirectory scratch;
  options.errors = scratch.path() / "stderr";
  cluster::Process process(options);
  process.exchange({}, timeout);
  const cluster::Ending ending = process.wait(kExitTimeout).value_or(cluster::Ending{});
  return {.exit_code = ending.exit_code,
          .signal = ending.signal,
          .out = process.take_output(),
          .err = cluster::read_file(options.errors)};
}

Operator::Operator(const LiveCluster& live_cluster)
    : cluster_(live_cluster), endpoints_(live_cluster.endpoints()) {
  // The first user must be an administrator.
  static_cast<void>(add_user("admin", {"--admin"}));
}

cluster::RunResult Operator::logctl(const std::vector<std::string>& arguments,
                                    std::chrono::milliseconds timeout) const {
  std::vector<std::string> command = {"logctl", "--token-file", cluster_.token_file(),
                                      "--endpoints", fmt::format("{}", fmt::join(endpoints_, ","))};
  command.insert(command.end(), arguments.begin(), arguments.end());
  return run_for(
      {.command = std::move(command), .environment = {"XDG_CONFIG_HOME=" + home_.path().string()}},
      timeout);
}

std::string Operator::set_up(const std::vector<std::string>& arguments) const {
  cluster::RunResult result = logctl(arguments);
  if (result.exit_code != 0) {
    give_up(fmt::format("'logctl {}' failed: {}", fmt::join(arguments, " "), result.err));
  }
  if (result.out.ends_with('\n')) result.out.pop_back();
  return std::move(result.out);
}

AuditedStream Operator::create_stream(const std::string& name, std::uint32_t shards,
                                      std::map<std::string, std::string> config) const {
  const auto client = Client::connect(
      {.endpoints = endpoints_, .token = cluster_.token(), .insecure = true, .name = "jepsen"});
  if (!client) give_up(client.error().describe());
  const auto stream = (*client)->create_stream(
      name,
      {.shards = shards, .retention = std::chrono::milliseconds(-1), .config = std::move(config)});
  if (!stream) give_up(stream.error().describe());
  return {.name = name, .id = stream->id, .shards = shards};
}

std::string Operator::add_user(const std::string& name,
                               std::vector<std::string> permissions) const {
  if (!cluster_.secure()) return {};
  permissions.insert(permissions.begin(), {"users", "add", name});
  auto login = parse_connection_string(set_up(permissions));
  if (!login) give_up(login.error().describe());
  // They would replace the endpoints that a client chooses.
  login->endpoints.clear();
  return format_connection_string(*login);
}

std::unique_ptr<Client> Operator::connect(const std::string& login) const {
  constexpr std::chrono::seconds kTimeout{5};
  auto client = Client::connect({.endpoints = endpoints_,
                                 .login = login,
                                 .insecure = true,
                                 .name = "feature",
                                 .request_timeout = kTimeout,
                                 .append_deadline = kTimeout,
                                 .connect_later = true});
  CHECK(client.has_value());
  return std::move(*client);
}

}  // namespace lignum::jepsen::live
