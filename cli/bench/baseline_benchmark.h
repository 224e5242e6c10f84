#pragma once

// Sets up and runs the baseline benchmark (`logctl bench baseline`). The baseline is a minimal
// server that only checks, writes and syncs each batch; it shows how fast a node could be on this
// hardware.

// Owns everything that the baseline needs: a directory with files and a server for each replica,
// and a client. Not thread-safe.

#include <atomic>
#include <cstddef>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "cli/bench/baseline_disk.h"
#include "cli/bench/baseline_server.h"
#include "cli/bench/workload.h"
#include "raft/base/error.h"
#include "storage/io/file.h"

namespace lignum::cli {

class BaselineBenchmark {
 public:
  // kRecycled overwrites pre-written files cyclically; kGrowing appends to growing files.
  enum class Files : std::uint8_t { kRecycled, kGrowing };
  struct Options {
    // The files are created in a subdirectory of this directory.
    std::string directory;
    // The number of files per replica. Each file stands for the log of one Raft group.
    std::size_t files = 1;
    // The number of servers. An append is acknowledged when a majority has synced it.
    std::size_t replicas = 1;
    Files kind = Files::kRecycled;
  };
  static constexpr std::size_t kReplicasMax = 7;

  // Creates the files: 64 MiB for each file and replica.
  [[nodiscard]] static Result<std::unique_ptr<BaselineBenchmark>> make(Options options);
  // Removes the files.
  ~BaselineBenchmark();
  BaselineBenchmark(const BaselineBenchmark&) = delete;
  BaselineBenchmark& operator=(const BaselineBenchmark&) = delete;

  // Starts servers, runs the workload and stops them. workload.groups must be at most
  // Options::files.
  [[nodiscard]] Result<RunResult> run(const Workload& workload,
                                      const std::atomic<bool>& interrupted);

 private:
  explicit BaselineBenchmark(Options options) : options_(std::move(options)) {}
  Result<BaselineMode> mode_for(const Workload& workload);

  const Options options_;
  std::unique_ptr<storage::Directory> parent_;
  std::string scratch_name_;
  std::unique_ptr<storage::Directory> scratch_;
  std::vector<std::unique_ptr<storage::Directory>> copies_;
  // The faster mode for each size of a flush.
  std::map<std::size_t, BaselineMode> modes_;
};

}  // namespace lignum::cli
