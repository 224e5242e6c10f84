#pragma once

// Divides the syslog input's share of the node's connections and buffer memory among its senders.
//
// All senders are one account in the node's pools, so that they cannot crowd out users. While that
// account has room, a sender may take any part of it, because one address can stand for many
// devices. When it is full, the sender that holds most loses a connection to one that holds less.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/wire/resource_budget.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"

namespace lignum::server::syslog {

// The account of the syslog input in the node's pools. No user can have this name.
inline constexpr std::string_view kSyslogAccount = "(syslog)";

// Owned by SyslogService. Thread-safe: a connection may evict one on another thread.
class ConnectionTable {
 public:
  // What one connection holds.
  class Lease {
   public:
    // Use ConnectionTable::admit().
    Lease(ConnectionTable& table, std::string sender, CopyableFunction<void()> on_evicted);
    ~Lease();
    Lease(const Lease&) = delete;
    Lease& operator=(const Lease&) = delete;

    // Records that the connection has received something.
    void touch() { last_use_ = ++table_.uses_; }
    // Sets the size of the connection's buffers. Returns false if the connection must be closed.
    [[nodiscard]] bool charge_buffers(std::size_t bytes);
    // True once another sender has taken the resources. The connection must be closed.
    [[nodiscard]] bool is_evicted() const { return evicted_; }

   private:
    friend class ConnectionTable;

    ConnectionTable& table_;
    const std::string sender_;
    const CopyableFunction<void()> on_evicted_;
    // The table's mutex guards these two.
    net::Grant connection_;
    net::Grant buffers_;
    std::atomic<std::uint64_t> last_use_ = 0;
    std::atomic<bool> evicted_ = false;
  };

  // An evicted connection is outside the pools until it has closed, so their number is limited.
  static constexpr std::size_t kClosingMax = 64;

  // The table must outlive its leases.
  ConnectionTable(net::Budget connections, net::Budget memory)
      : connections_(std::move(connections)), memory_(std::move(memory)) {}

  // Returns null if the connection is refused. `on_evicted` runs on any thread, under the table's
  // lock, so it must not use the table or a lease.
  [[nodiscard]] std::unique_ptr<Lease> admit(const std::string& sender,
                                             CopyableFunction<void()> on_evicted) EXCLUDES(mutex_);

 private:
  // Lease::connection_ or Lease::buffers_.
  using Resource = net::Grant Lease::*;

  [[nodiscard]] static std::size_t held_by(const std::vector<Lease*>& leases, Resource resource);
  // Adds `units` to a grant of `lease`, from the pool or else by evictions. Returns false if it
  // cannot.
  [[nodiscard]] bool grow(Lease& lease, Resource resource, std::size_t units) REQUIRES(mutex_);
  void evict(Lease& victim) REQUIRES(mutex_);
  // Returns the largest and then longest idle connection of the sender that holds most, or null if
  // no sender holds more than `floor`.
  [[nodiscard]] Lease* find_victim(Resource resource, std::size_t floor) const REQUIRES(mutex_);

  const net::Budget connections_;
  const net::Budget memory_;
  Mutex mutex_;
  std::map<std::string, std::vector<Lease*>> senders_ GUARDED_BY(mutex_);
  // A logical clock for Lease::last_use_.
  std::atomic<std::uint64_t> uses_ = 0;
  std::size_t closing_ GUARDED_BY(mutex_) = 0;
};

}  // namespace lignum::server::syslog
