#include "net/client/logger/log_queue.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/logger/log_field.h"
#include "net/client/logger/log_record_encoding.h"
#include "raft/base/check.h"
#include "raft/base/mutex.h"
#include "storage/format/level.h"

namespace lignum::net {

namespace {

using Size = std::uint32_t;

constexpr std::size_t kChunkBytes = std::size_t{64} << 10;
// Per-record overhead. It exceeds what the client counts in addition to the record's bytes.
constexpr std::size_t kRecordOverhead = 64;
// After taking records, the sink lingers this long for more, so that a burst causes few wake-ups.
constexpr std::chrono::milliseconds kGather{1};

}  // namespace

std::size_t LogQueue::bytes_of(std::string_view encoded) {
  return encoded.size() + kRecordOverhead;
}

bool LogQueue::has_space(std::size_t bytes) const {
  // A record larger than the buffer is accepted if the queue is empty.
  return counts_.unreported == 0 && (bytes_ == 0 || bytes_ + bytes <= bytes_max_);
}

bool LogQueue::wait_for_space(std::size_t bytes, std::chrono::milliseconds timeout) {
  const auto until = Clock::now() + timeout;
  while (!has_space(bytes)) {
    urgent_ = true;
    work_.notify_one();
    if (!progress_.wait_until(mutex_, until)) return has_space(bytes);
  }
  return true;
}

void LogQueue::add(std::string_view encoded) {
  const std::size_t size = sizeof(Size) + encoded.size();
  if (chunks_.empty() || chunks_.back().capacity() - chunks_.back().size() < size) {
    chunks_.emplace_back().reserve(std::max(kChunkBytes, size));
  }
  std::array<char, sizeof(Size)> head;
  const auto bytes = static_cast<Size>(encoded.size());
  std::memcpy(head.data(), &bytes, sizeof(Size));
  chunks_.back().append(head.data(), head.size()).append(encoded);
  bytes_ += bytes_of(encoded);
  ++counts_.pushed;
}

void LogQueue::add_notice() {
  const auto now = std::chrono::system_clock::now().time_since_epoch();
  const std::uint64_t count = std::exchange(counts_.unreported, 0);
  const std::string text =
      fmt::format("{} {} dropped", count, count == 1 ? "record was" : "records were");
  const std::array fields = {LogField{.name = "dropped", .value = count}};
  RecordBuffer encoded;
  encode_log_record({.time = std::chrono::duration_cast<std::chrono::milliseconds>(now).count(),
                     .level = Level::kWarn,
                     .text = text,
                     .bound = {},
                     .fields = fields},
                    encoded);
  add({encoded.data(), encoded.size()});
}

void LogQueue::push(std::string_view encoded, std::chrono::milliseconds timeout) {
  bool wake = false;
  {
    const MutexLock lock(mutex_);
    const std::size_t bytes = bytes_of(encoded);
    if (!has_space(bytes) && (timeout.count() <= 0 || !wait_for_space(bytes, timeout))) {
      ++counts_.unreported;
      ++counts_.dropped;
      return;
    }
    add(encoded);
    wake = std::exchange(idle_, false);
  }
  if (wake) work_.notify_one();
}

bool LogQueue::flush(Clock::time_point until) {
  const MutexLock lock(mutex_);
  const std::uint64_t target = counts_.pushed;
  while (counts_.settled < target) {
    urgent_ = true;
    work_.notify_one();
    if (!progress_.wait_until(mutex_, until)) return counts_.settled >= target;
  }
  return true;
}

LogQueue::Counts LogQueue::counts() {
  const MutexLock lock(mutex_);
  return counts_;
}

bool LogQueue::wait(std::chrono::milliseconds timeout) {
  const auto until = Clock::now() + timeout;
  const MutexLock lock(mutex_);
  while (!closed_ && !urgent_ && work_.wait_until(mutex_, gather_until_)) {
  }
  while (!closed_ && chunks_.empty()) {
    idle_ = true;
    if (!work_.wait_until(mutex_, until)) break;
  }
  idle_ = false;
  return !chunks_.empty();
}

void LogQueue::pause(std::chrono::milliseconds duration) {
  const auto until = Clock::now() + duration;
  const MutexLock lock(mutex_);
  while (!closed_ && work_.wait_until(mutex_, until)) {
  }
}

std::vector<std::string> LogQueue::take() {
  const MutexLock lock(mutex_);
  urgent_ = false;
  gather_until_ = Clock::now() + kGather;
  return std::exchange(chunks_, {});
}

std::string_view LogQueue::next_encoded(std::string_view& chunk) {
  if (chunk.empty()) return {};
  Size size = 0;
  CHECK(chunk.size() >= sizeof(Size));
  std::memcpy(&size, chunk.data(), sizeof(Size));
  const std::string_view encoded = chunk.substr(sizeof(Size), size);
  CHECK(encoded.size() == size);
  chunk.remove_prefix(sizeof(Size) + size);
  return encoded;
}

void LogQueue::settle(const Settled& settled) {
  bool wake = false;
  {
    const MutexLock lock(mutex_);
    CHECK(settled.bytes <= bytes_);
    bytes_ -= settled.bytes;
    counts_.settled += settled.records;
    if (settled.failed) {
      counts_.unreported += settled.records;
      counts_.dropped += settled.records;
    }
    if (counts_.unreported > 0 && bytes_ <= bytes_max_ / 4 * 3 && !closed_) {
      add_notice();
      wake = std::exchange(idle_, false);
    }
  }
  progress_.notify_all();
  if (wake) work_.notify_one();
}

void LogQueue::close() {
  {
    const MutexLock lock(mutex_);
    closed_ = true;
  }
  work_.notify_one();
}

bool LogQueue::closed() {
  const MutexLock lock(mutex_);
  return closed_;
}

}  // namespace lignum::net
