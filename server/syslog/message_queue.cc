#include "server/syslog/message_queue.h"

#include <algorithm>
#include <cstddef>
#include <deque>
#include <functional>
#include <list>
#include <ranges>
#include <string>
#include <utility>
#include <vector>

#include "net/wire/resource_budget.h"
#include "raft/base/mutex.h"
#include "server/syslog/counters.h"
#include "server/syslog/message_decoder.h"

namespace lignum::server::syslog {

MessageQueue::MessageQueue(std::size_t bytes, Counters& counters, std::size_t writers)
    : pool_({.name = "syslog", .units = bytes, .bytes = true, .setting = "limits.memory"}),
      reserve_({.name = "syslog reserve",
                .units = bytes / 4,
                .bytes = true,
                .setting = "limits.memory"}),
      counters_(counters),
      changed_(writers),
      turns_(writers) {}

std::size_t MessageQueue::writer_of(const net::Account& sender) const {
  return std::hash<std::string>()(sender.name) % writers();
}

void MessageQueue::push(const net::Account& sender, Entry entry) {
  entry.sender = sender;
  counters_.queued += entry.chunk.count;
  counters_.malformed += entry.chunk.malformed;
  const std::size_t writer = writer_of(sender);
  const MutexLock lock(mutex_);
  std::list<Entry>& waiting = entries_[sender];
  if (waiting.empty()) turns_[writer].push_back(sender);
  waiting.push_back(std::move(entry));
  changed_[writer].notify_one();
}

void MessageQueue::offer(const net::Account& sender, Chunk chunk) {
  auto memory = pool_.try_acquire(sender, chunk.bytes);
  if (memory) return push(sender, {.chunk = std::move(chunk), .memory = *std::move(memory)});
  counters_.dropped_for_overload += chunk.count;
}

void MessageQueue::force(const net::Account& sender, Chunk chunk) {
  auto memory = pool_.try_acquire(sender, chunk.bytes);
  if (!memory) memory = reserve_.try_acquire(sender, chunk.bytes);
  if (memory) return push(sender, {.chunk = std::move(chunk), .memory = *std::move(memory)});
  counters_.dropped_for_overload += chunk.count;
}

std::vector<MessageQueue::Entry> MessageQueue::take(std::size_t bytes_max, std::size_t writer) {
  // Turns are measured in bytes, because an entry is one datagram, or hundreds of messages from
  // TCP.
  constexpr std::size_t kTurnBytes = std::size_t{64} << 10;
  // The writers' clients copy what is taken, and SyslogService has reserved memory for that.
  bytes_max = std::min(bytes_max, pool_.options().units / std::max<std::size_t>(4, 2 * writers()));
  std::vector<Entry> taken;
  const MutexLock lock(mutex_);
  std::deque<net::Account>& turns = turns_[writer];
  while (turns.empty() && !closed_) changed_[writer].wait(mutex_);
  for (std::size_t bytes = 0; !turns.empty() && bytes < bytes_max; turns.pop_front()) {
    const auto sender = entries_.find(turns.front());
    std::list<Entry>& waiting = sender->second;
    for (const std::size_t end = bytes + kTurnBytes; !waiting.empty() && bytes < end;) {
      bytes += waiting.front().chunk.bytes;
      taken.push_back(std::move(waiting.front()));
      waiting.pop_front();
    }
    if (waiting.empty()) {
      entries_.erase(sender);
    } else {
      turns.push_back(sender->first);
    }
  }
  return taken;
}

void MessageQueue::put_back(std::vector<Entry> taken) {
  for (Entry& entry : std::views::reverse(taken)) {
    std::erase_if(entry.chunk.messages, [](const Message& each) { return !each.is_postponed; });
    if (entry.chunk.messages.empty()) continue;
    const MutexLock lock(mutex_);
    std::list<Entry>& waiting = entries_[entry.sender];
    if (waiting.empty()) turns_[writer_of(entry.sender)].push_back(entry.sender);
    waiting.push_front(std::move(entry));
  }
}

void MessageQueue::close() {
  const MutexLock lock(mutex_);
  closed_ = true;
  for (ConditionVariable& changed : changed_) changed.notify_all();
}

}  // namespace lignum::server::syslog
