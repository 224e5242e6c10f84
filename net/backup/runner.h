#pragma once

// Runs a backup against a real cluster, with rate limiting and progress reporting. Shared by
// `logctl backups`, `logd restore` and scheduled backups.

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/backup/backup_crypto.h"
#include "net/backup/backup_job.h"
#include "net/backup/backup_retention.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/yield_point.h"
#include "storage/object/object_store.h"

namespace lignum::net {

// The default rate limit in record bytes per second (1.8 TB a day).
inline constexpr std::uint64_t kBackupRate = std::uint64_t{20} << 20;
inline constexpr std::size_t kBackupWorkerBytes = std::size_t{280} << 20;

// Formats progress lines such as "copied 1.2 GiB, 50 MiB/s, 40 %, 36s left". Not thread-safe.
class ProgressMeter {
 public:
  // Update intervals for a terminal, where each line overwrites the last, and for a file.
  static constexpr std::chrono::milliseconds kOnTerminal{200};
  static constexpr std::chrono::milliseconds kInFile{60'000};

  // `action` is the first word of each line, such as "copied". `show` is called at most once per
  // `every`, starting after the first interval.
  ProgressMeter(std::string action, std::chrono::milliseconds every,
                CopyableFunction<void(const std::string&)> show)
      : action_(std::move(action)), every_(every), show_(std::move(show)) {}

  // `part` is the fraction done, from 0 to 1, or 0 if unknown.
  void update(std::uint64_t bytes, double part);

 private:
  const std::string action_;
  const std::chrono::milliseconds every_;
  const CopyableFunction<void(const std::string&)> show_;
  const std::chrono::steady_clock::time_point start_ = std::chrono::steady_clock::now();
  std::chrono::steady_clock::time_point shown_ = start_;
};

struct BackupRunOptions {
  // How to connect to the cluster.
  ClientOptions cluster;
  // Rate limit in record bytes per second. 0 means unlimited.
  std::uint64_t rate = kBackupRate;
  ProgressMeter& meter;
  // When it becomes true, the backup ends with kCancelled within a second.
  const std::atomic<bool>& stop;
  // The first key encrypts the backup. If there is none, the backup is not encrypted.
  std::vector<BackupKey> keys;
  // As in BackupOptions.
  std::optional<std::uint64_t> memory_warning_bytes{};
  bool scheduled = false;
  std::uint32_t pause_holder = 0;
  std::optional<BackupLosses> accepted_losses{};
  bool claims = false;
  // The number of threads that convert the groups of a tier, each with up to kBackupWorkerBytes. If
  // there are several, each connects to `url`, which must be that of the store.
  std::size_t workers = 1;
  std::string url{};
  CopyableFunction<std::unique_ptr<YieldHandler>()> yield_handler = [] { return nullptr; };
};

// Connects to the cluster, and calls make_backup(). Blocks.
[[nodiscard]] Result<BackupResult> run_live_backup(const BackupRunOptions& backup,
                                                   storage::ObjectStore& store);

// Returns the longest time for which a group has had no backup published to its tier. Connects to
// the cluster, and blocks. Fails if a group cannot be read, or with kCancelled once `stop` is true.
[[nodiscard]] Result<Duration> read_publication_age(const ClientOptions& options,
                                                    const std::atomic<bool>& stop);

// Summarizes the deleted backups and bytes for the operator. Empty if nothing was deleted.
[[nodiscard]] std::string describe(const Expired& expired);

}  // namespace lignum::net
