#include "server/alerts/fair_pool.h"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <iterator>
#include <string>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

#include "raft/base/mutex.h"
#include "server/process/work_pool.h"
#include "storage/io/thread_name.h"

namespace lignum::server::alerts {

bool FairPool::submit(const std::string& account, Job job) {
  const MutexLock lock(mutex_);
  if (stopping_) return false;
  const auto [known, is_new] = accounts_.try_emplace(account);
  // An idle account is forgotten. If it returned to the front, accounts that submit one job after
  // another could starve the rest.
  if (is_new) known->second.served = ++turns_;
  if (known->second.queue.size() >= options_.queued_max) return false;
  known->second.queue.push_back(std::move(job));
  std::size_t wanted = 0;
  for (const auto& [name, each] : accounts_) {
    wanted += std::min(each.running + each.queue.size(), options_.running_max);
  }
  try {
    if (threads_.size() < std::min(wanted, options_.threads_max)) {
      threads_.emplace_back([this] { run_thread(); });
    }
  } catch (const std::system_error&) {
    if (threads_.empty()) {
      accounts_.clear();
      return false;
    }
  }
  changed_.notify_one();
  return true;
}

FairPool::Accounts::iterator FairPool::next_account() {
  auto best = accounts_.end();
  for (auto at = accounts_.begin(); at != accounts_.end(); ++at) {
    if (at->second.queue.empty() || at->second.running >= options_.running_max) continue;
    if (best == accounts_.end() || at->second.served < best->second.served) best = at;
  }
  return best;
}

void FairPool::run_thread() {
  set_thread_name(options_.name);
  lower_thread_priority(kRequestThreadNice);
  const MutexLock lock(mutex_);
  while (true) {
    const auto next = next_account();
    if (next == accounts_.end()) {
      if (stopping_) return;
      changed_.wait(mutex_);
      continue;
    }
    const auto now = std::chrono::steady_clock::now();
    const auto recent = recent_until_.upper_bound(now);
    if (std::cmp_greater_equal(std::distance(recent, recent_until_.end()), options_.recent_max)) {
      // A copy, because the job may end during the wait.
      const auto until = *recent;
      changed_.wait_until(mutex_, until);
      continue;
    }
    const auto running = recent_until_.insert(now + kRecentFor);
    Account& account = next->second;
    Job job = std::move(account.queue.front());
    account.queue.pop_front();
    ++account.running;
    account.served = ++turns_;
    // This may have been the only thread that waited for recent jobs to age.
    if (next_account() != accounts_.end()) changed_.notify_one();
    mutex_.unlock();
    job();
    job = nullptr;
    mutex_.lock();
    recent_until_.erase(running);
    if (--account.running == 0 && account.queue.empty()) accounts_.erase(next);
    changed_.notify_one();
  }
}

void FairPool::stop() {
  std::vector<std::thread> threads;
  {
    const MutexLock lock(mutex_);
    stopping_ = true;
    threads.swap(threads_);
    changed_.notify_all();
  }
  for (std::thread& thread : threads) thread.join();
}

}  // namespace lignum::server::alerts
