#pragma once

// Backups in real time: over sockets, at a limited rate, and with a line that shows the progress.
// `logctl backup`, `logd restore` and the schedule of a node share this.

#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "net/client/backup/backup_job.h"
#include "net/client/backup/backup_keys.h"
#include "net/client/backup/expiry.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "storage/object/object_store.h"

namespace lignum::net {

// Bytes of records per second, unless the operator chooses another rate: 1.8 TB a day.
inline constexpr std::uint64_t kBackupRate = std::uint64_t{20} << 20;

// Describes how far a long run is: "copied 1.2 GiB, 50 MiB/s, 40 %, 36s left". One thread.
class ProgressMeter {
 public:
  // How often a line is shown that replaces the one before, and one that stays.
  static constexpr std::chrono::milliseconds kOnTerminal{200};
  static constexpr std::chrono::milliseconds kInFile{60'000};

  // `show` gets a line at most once in `every`, the first one after that time.
  ProgressMeter(std::string action, std::chrono::milliseconds every,
                std::function<void(const std::string&)> show)
      : action_(std::move(action)), every_(every), show_(std::move(show)) {}

  // `part` of the whole is done, from 0 to 1; 0 if nobody knows.
  void update(std::uint64_t bytes, double part);

 private:
  const std::string action_;
  const std::chrono::milliseconds every_;
  const std::function<void(const std::string&)> show_;
  const std::chrono::steady_clock::time_point start_ = std::chrono::steady_clock::now();
  std::chrono::steady_clock::time_point shown_ = start_;
};

struct BackupRunOptions {
  ClientOptions cluster;
  // Bytes of records that are read in a second. 0: no limit.
  std::uint64_t rate = kBackupRate;
  ProgressMeter& meter;
  // When it becomes true, the backup ends with kCancelled within a second.
  const std::atomic<bool>& stop;
  // As BackupOptions::keys.
  std::vector<BackupKey> keys;
};

// Connects to the cluster, and calls make_backup(). Blocks.
[[nodiscard]] Result<BackupResult> run_live_backup(const BackupRunOptions& backup,
                                                   storage::ObjectStore& store);

// "deleted 2 old backups, and 1.5 GiB that no backup needs". Empty if nothing was deleted.
[[nodiscard]] std::string describe(const Expired& expired);

}  // namespace lignum::net
