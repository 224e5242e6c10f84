#include "server/syslog/message_queue.h"

#include <cstddef>
#include <utility>
#include <vector>

#include "net/wire/resource_budget.h"
#include "raft/base/mutex.h"
#include "server/syslog/counters.h"
#include "server/syslog/message_decoder.h"

namespace lignum::server::syslog {

MessageQueue::MessageQueue(std::size_t bytes, Counters& counters)
    : pool_({.name = "syslog", .units = bytes, .bytes = true, .setting = "limits.memory"}),
      counters_(counters) {}

void MessageQueue::push(Entry entry) {
  counters_.queued += entry.chunk.count;
  counters_.malformed += entry.chunk.malformed;
  const MutexLock lock(mutex_);
  entries_.push_back(std::move(entry));
  changed_.notify_one();
}

void MessageQueue::offer(const net::Account& sender, Chunk chunk) {
  auto memory = pool_.try_acquire(sender, chunk.bytes);
  if (memory) return push({.chunk = std::move(chunk), .memory = *std::move(memory)});
  counters_.dropped_for_overload += chunk.count;
}

void MessageQueue::force(const net::Account& sender, Chunk chunk) {
  const std::size_t size = pool_.options().units;
  auto memory = pool_.try_acquire(sender, 0);
  if (!memory || pool_.usage().held + chunk.bytes > size + size / 4) {
    counters_.dropped_for_overload += chunk.count;
    return;
  }
  memory->overdraw(chunk.bytes);
  push({.chunk = std::move(chunk), .memory = *std::move(memory)});
}

std::vector<MessageQueue::Entry> MessageQueue::take() {
  std::vector<Entry> taken;
  const MutexLock lock(mutex_);
  while (entries_.empty() && !closed_) changed_.wait(mutex_);
  for (std::size_t bytes = 0; !entries_.empty() && bytes < pool_.options().units / 4;) {
    bytes += entries_.front().chunk.bytes;
    taken.push_back(std::move(entries_.front()));
    entries_.pop_front();
  }
  return taken;
}

void MessageQueue::close() {
  const MutexLock lock(mutex_);
  closed_ = true;
  changed_.notify_all();
}

}  // namespace lignum::server::syslog
