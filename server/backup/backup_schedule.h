#pragma once

#include <memory>
#include <string>
#include <thread>

#include "net/proto/cluster.pb.h"
#include "server/process/logging.h"
#include "server/service/dispatch.h"
#include "server/settings/options.h"

namespace lignum::server {

// Makes the backups of `backup.to`, and watches their age (docs/design/0018-backup.md).
//
// Every node reads the age from the store. The node that leads group 0 also makes a backup when one
// is due, and then deletes old ones. Nothing is remembered on the node, so any node can continue.
//
// Owned by App. The work is done by a thread of its own, which touches nothing else of the node: a
// store that hangs holds up neither appends nor a stop.
class BackupSchedule {
 public:
  // Starts the thread. `cluster` is the cluster's id as hexadecimal digits.
  BackupSchedule(const Options& options, std::string cluster);
  // Calls stop(), and waits for the thread, unless it hangs in the store for more than a second.
  ~BackupSchedule();
  BackupSchedule(const BackupSchedule&) = delete;
  BackupSchedule& operator=(const BackupSchedule&) = delete;

  // Tells the thread what the node knows, and logs what the thread has to report. `endpoint` is
  // host:port of the node. Called by the main thread about once a second.
  void on_tick(const ServiceContext& node, const std::string& endpoint, Logging& logging);
  // Interrupts the work for good, and returns at once.
  void stop();

  // May be called from any thread.
  [[nodiscard]] wire::BackupStatus status() const;

 private:
  class Worker;
  const std::shared_ptr<Worker> worker_;
  std::thread thread_;
};

}  // namespace lignum::server
