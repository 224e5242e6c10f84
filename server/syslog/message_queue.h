#pragma once

// The queue between the threads that receive syslog messages and the one that appends them.
//
// Its memory is a pool (net/wire/resource_budget.h) in which each sender has an account. A sender
// with a backlog therefore fills only its own share, and does not cause drops for the others.

#include <cstddef>
#include <deque>
#include <vector>

#include "net/wire/resource_budget.h"
#include "raft/base/mutex.h"
#include "server/syslog/counters.h"
#include "server/syslog/message_decoder.h"

namespace lignum::server::syslog {

// Thread-safe.
class MessageQueue {
 public:
  // A chunk keeps its memory until it is destroyed, so also while it is being appended.
  struct Entry {
    Chunk chunk;
    net::Grant memory;
  };

  // `counters` must outlive the queue.
  MessageQueue(std::size_t bytes, Counters& counters);

  // A sender that can wait acquires Chunk::bytes from this pool, and then calls push().
  [[nodiscard]] const net::Budget& pool() const { return pool_; }
  void push(Entry entry) EXCLUDES(mutex_);
  // For datagrams, which cannot wait: drops the chunk if the sender's share is in use.
  void offer(const net::Account& sender, Chunk chunk) EXCLUDES(mutex_);
  // For the last messages of a closed connection: ignores the sender's share, and drops the chunk
  // only if the queue would exceed its size by a quarter.
  void force(const net::Account& sender, Chunk chunk) EXCLUDES(mutex_);

  // Blocks until there are entries, and returns the oldest, up to about a quarter of the queue's
  // size. Returns none only if the queue is closed and empty.
  [[nodiscard]] std::vector<Entry> take() EXCLUDES(mutex_);
  void close() EXCLUDES(mutex_);

 private:
  const net::Budget pool_;
  Counters& counters_;
  Mutex mutex_;
  ConditionVariable changed_;
  std::deque<Entry> entries_ GUARDED_BY(mutex_);
  bool closed_ GUARDED_BY(mutex_) = false;
};

}  // namespace lignum::server::syslog
