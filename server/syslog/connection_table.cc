#include "server/syslog/connection_table.h"

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "net/wire/resource_budget.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"

namespace lignum::server::syslog {

ConnectionTable::Lease::Lease(ConnectionTable& table, std::string sender,
                              CopyableFunction<void()> on_evicted)
    : table_(table),
      sender_(std::move(sender)),
      on_evicted_(std::move(on_evicted)),
      connection_(table.connections_.try_acquire({.name = std::string(kSyslogAccount)}, 0).value()),
      buffers_(table.memory_
                   .try_acquire({.name = std::string(kSyslogAccount),
                                 .direction = net::Account::Direction::kConnection},
                                0)
                   .value()) {
  const MutexLock lock(table_.mutex_);
  table_.senders_[sender_].push_back(this);
  touch();
}

ConnectionTable::Lease::~Lease() {
  const MutexLock lock(table_.mutex_);
  const auto sender = table_.senders_.find(sender_);
  std::erase(sender->second, this);
  if (sender->second.empty()) table_.senders_.erase(sender);
  if (evicted_) --table_.closing_;
}

bool ConnectionTable::Lease::charge_buffers(std::size_t bytes) {
  const MutexLock lock(table_.mutex_);
  if (evicted_) return false;
  if (bytes > buffers_.units())
    return table_.grow(*this, &Lease::buffers_, bytes - buffers_.units());
  buffers_.shrink(buffers_.units() - bytes);
  return true;
}

void ConnectionTable::evict(Lease& victim) {
  victim.evicted_ = true;
  ++closing_;
  victim.connection_ = {};
  victim.buffers_ = {};
  victim.on_evicted_();
}

std::unique_ptr<ConnectionTable::Lease> ConnectionTable::admit(
    const std::string& sender, CopyableFunction<void()> on_evicted) {
  auto lease = std::make_unique<Lease>(*this, sender, std::move(on_evicted));
  // Declared after the lease, whose destructor needs the lock.
  const MutexLock lock(mutex_);
  if (!grow(*lease, &Lease::connection_, 1)) return nullptr;
  return lease;
}

std::size_t ConnectionTable::held_by(const std::vector<Lease*>& leases, Resource resource) {
  std::size_t held = 0;
  for (const Lease* const lease : leases) held += (lease->*resource).units();
  return held;
}

bool ConnectionTable::grow(Lease& lease, Resource resource, std::size_t units) {
  if ((lease.*resource).grow(units)) return true;
  // The victim must hold more than this sender will, or two senders would evict each other in turn.
  // A sender that has nothing is exempt: one host with many IPv6 addresses could otherwise lock it
  // out.
  const std::size_t own = held_by(senders_.at(lease.sender_), resource);
  const std::size_t floor = own == 0 ? 0 : own + units;
  for (std::size_t freed = 0; freed < units;) {
    Lease* const victim = closing_ < kClosingMax ? find_victim(resource, floor) : nullptr;
    if (victim == nullptr) return false;
    freed += (victim->*resource).units();
    evict(*victim);
  }
  // The pool might still refuse, if users have taken more of it since the victims were admitted.
  (lease.*resource).overdraw(units);
  return true;
}

ConnectionTable::Lease* ConnectionTable::find_victim(Resource resource, std::size_t floor) const {
  Lease* victim = nullptr;
  std::tuple<std::size_t, std::size_t, std::uint64_t> highest;
  for (const auto& [sender, leases] : senders_) {
    const std::size_t held = held_by(leases, resource);
    if (held <= floor) continue;
    for (Lease* const lease : leases) {
      // The complement ranks an earlier use higher.
      const std::tuple rank(held, (lease->*resource).units(), ~lease->last_use_.load());
      if (rank <= highest) continue;
      highest = rank;
      victim = lease;
    }
  }
  return victim;
}

}  // namespace lignum::server::syslog
