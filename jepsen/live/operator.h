#pragma once

// Administers the cluster of `jepsen live` with the cluster token: creates the streams and users of
// a run, and runs logctl.

#include <chrono>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "jepsen/live/live_cluster.h"
#include "jepsen/live/process.h"
#include "jepsen/live/workload.h"
#include "net/client/client.h"

namespace lignum::jepsen::live {

// Like cluster::run(), but kills the command after `timeout`. Its exit code is then -1.
[[nodiscard]] cluster::RunResult run_for(cluster::ProcessOptions options,
                                         std::chrono::milliseconds timeout);

// Thread-safe. The functions that return no error are for the setup, and end the run if they fail.
class Operator {
 public:
  // The nodes must have started.
  explicit Operator(const LiveCluster& live_cluster);

  [[nodiscard]] const std::vector<std::string>& endpoints() const { return endpoints_; }
  [[nodiscard]] cluster::RunResult logctl(
      const std::vector<std::string>& arguments,
      std::chrono::milliseconds timeout = cluster::kPatience) const;
  // Returns the output of logctl without its final newline.
  std::string set_up(const std::vector<std::string>& arguments) const;
  // The stream has no retention limit.
  [[nodiscard]] AuditedStream create_stream(const std::string& name, std::uint32_t shards,
                                            std::map<std::string, std::string> config = {}) const;
  // `permissions` are flags of `logctl users add`. Returns a connection string without addresses.
  // Unless the cluster is secure, does nothing and returns an empty string.
  [[nodiscard]] std::string add_user(const std::string& name,
                                     std::vector<std::string> permissions) const;
  // Returns a client with timeouts shorter than most outages. `login` comes from add_user().
  [[nodiscard]] std::unique_ptr<Client> connect(const std::string& login) const;

 private:
  const LiveCluster& cluster_;
  const std::vector<std::string> endpoints_;
  // Keeps the user's own logctl contexts out of the run.
  const cluster::TemporaryDirectory home_;
};

}  // namespace lignum::jepsen::live
