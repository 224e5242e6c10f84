#pragma once

// Marks the file I/O of jobs that no append waits for, such as compression, backups and snapshots.

#include <utility>

namespace lignum::storage {

// While an instance exists, this thread's reads, writes and syncs may be divided into small pieces
// that wait for a gap between the flushes of the logs (storage/io/disk_pacer.h). Its reads and
// writes are also yield points (raft/base/yield_point.h). Their results and their durability are
// unchanged, so the simulator ignores it. Scopes nest.
//
// Never create one on a reactor, or around a lock that a flush needs, such as the manifest's.
class BackgroundIo {
 public:
  BackgroundIo() : before_(std::exchange(flag(), true)) {}
  ~BackgroundIo() { flag() = before_; }
  BackgroundIo(const BackgroundIo&) = delete;
  BackgroundIo& operator=(const BackgroundIo&) = delete;

  [[nodiscard]] static bool active() { return flag(); }

 private:
  static bool& flag() {
    thread_local bool value = false;
    return value;
  }

  const bool before_;
};

}  // namespace lignum::storage
