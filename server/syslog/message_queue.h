#pragma once

// The queue between the threads that receive syslog messages and those that append them.
//
// Its memory is a pool (net/wire/resource_budget.h) in which each sender has an account. A sender
// with a backlog therefore fills only its own share, and does not cause drops for the others.
// Each sender is assigned to one of the writers, which keeps its messages in order.

#include <cstddef>
#include <deque>
#include <list>
#include <map>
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
    // Set by the queue.
    net::Account sender{};
  };

  // `counters` must outlive the queue. `writers` is at least 1.
  MessageQueue(std::size_t bytes, Counters& counters, std::size_t writers = 1);

  [[nodiscard]] std::size_t writers() const { return changed_.size(); }
  // A sender that can wait acquires Chunk::bytes from this pool, and then calls push().
  [[nodiscard]] const net::Budget& pool() const { return pool_; }
  void push(const net::Account& sender, Entry entry) EXCLUDES(mutex_);
  // For datagrams, which cannot wait: drops the chunk if the sender's share is in use.
  void offer(const net::Account& sender, Chunk chunk) EXCLUDES(mutex_);
  // For the last messages of a closed connection: like offer(), but may also use the sender's share
  // of a reserve, which has a quarter of the queue's size.
  void force(const net::Account& sender, Chunk chunk) EXCLUDES(mutex_);

  // Blocks until there are entries for the writer with this number, and returns about `bytes_max`
  // of them. A writer gets at most about a quarter of the queue's size, and all together half. The
  // senders take turns, and the entries of each stay in order. Returns none only if the queue is
  // closed and has no more for this writer. `bytes_max` must be positive.
  [[nodiscard]] std::vector<Entry> take(std::size_t bytes_max, std::size_t writer = 0)
      EXCLUDES(mutex_);
  // Returns the postponed messages in a result of take() to the front of their senders' queues, and
  // frees the entries that have none.
  void put_back(std::vector<Entry> taken) EXCLUDES(mutex_);
  void close() EXCLUDES(mutex_);

 private:
  [[nodiscard]] std::size_t writer_of(const net::Account& sender) const;

  const net::Budget pool_;
  const net::Budget reserve_;
  Counters& counters_;
  Mutex mutex_;
  // One for each writer.
  std::vector<ConditionVariable> changed_;
  // Has no empty lists.
  std::map<net::Account, std::list<Entry>> entries_ GUARDED_BY(mutex_);
  // The keys of entries_ for each writer, in the order of their next turns.
  std::vector<std::deque<net::Account>> turns_ GUARDED_BY(mutex_);
  bool closed_ GUARDED_BY(mutex_) = false;
};

}  // namespace lignum::server::syslog
