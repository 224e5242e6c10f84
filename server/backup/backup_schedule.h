#pragma once

// Scheduled backups (docs/design/0018-backup.md).

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "net/proto/cluster.pb.h"
#include "server/process/logging.h"
#include "server/process/work_pool.h"
#include "server/service/dispatch.h"
#include "server/settings/options.h"

namespace lignum::server {

// Takes the backups configured by the setting `backup.url`, and monitors the age of the newest one.
//
// Every node reads the age from the object store. The leader of the Raft group that stores the
// cluster metadata also takes a backup when one is due, and then deletes expired ones. Nodes keep
// no local state, so any node can take over.
//
// Owned by App. The work runs on a dedicated thread that shares no other state with the node, so an
// unresponsive store blocks neither appends nor shutdown.
class BackupSchedule {
 public:
  // Starts the thread. `cluster` is the cluster's id as hexadecimal digits. Up to `workers` threads
  // convert the groups of a tier. `memory_bytes` is the effective limits.memory.
  BackupSchedule(const Settings& settings, std::string cluster, std::size_t workers,
                 std::uint64_t memory_bytes, const YieldHandlerFactory& yield_handler);
  // Calls stop(), and waits for the thread, unless it hangs in the store for more than a second.
  ~BackupSchedule();
  BackupSchedule(const BackupSchedule&) = delete;
  BackupSchedule& operator=(const BackupSchedule&) = delete;

  // Passes the node's current state to the thread, and logs the thread's messages. `endpoint` is
  // the node's host:port. Called by the main thread about once a second.
  void on_tick(const ServiceContext& node, const std::string& endpoint, Logging& logging);
  // Cancels current and future work. Does not block.
  void stop();

  // May be called from any thread.
  [[nodiscard]] wire::BackupStatus status() const;
  // What the last check of the store has found. Thread-safe.
  [[nodiscard]] std::vector<NodeProblem> problems() const;

 private:
  class Worker;
  const std::shared_ptr<Worker> worker_;
  std::thread thread_;
};

}  // namespace lignum::server
