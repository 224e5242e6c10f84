#include "net/wire/buffers.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <memory>
#include <span>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"

namespace lignum::net {

namespace {

// Growth factor of the buffer for a large message. About a third of the bytes are copied once.
constexpr std::size_t kGrowth = 4;
// Faster growth up to one MiB, because each step copies the received bytes and most batches are
// smaller than that.
constexpr std::size_t kFastGrowth = 16;
constexpr std::size_t kFastGrowthMax = std::size_t{1} << 20;
// Small replies share a buffer up to this size, so a hundred of them need only one iovec.
constexpr std::size_t kSendBufferBytes = std::size_t{32} << 10;
// Payload slices up to this size are copied, which is cheaper than a separate iovec.
constexpr std::size_t kCopiedSliceMax = 1024;

}  // namespace

std::size_t ReadBuffer::chunk_bytes() const { return std::min(chunk_, message_bytes_max_); }

std::span<std::byte> ReadBuffer::prepare() {
  if (empty() && buffer_ && !shared_) begin_ = end_ = 0;
  if (wanted_ > std::max(chunk_bytes(), filled())) {
    // Grow with the bytes received, not to the size that the prefix announces. Even unused memory
    // costs something if the kernel uses huge pages or limits committed memory.
    if (end_ == capacity_) {
      const std::size_t fast = std::min(kFastGrowth * filled(), kFastGrowthMax);
      relocate(std::min(wanted_, std::max({fast, kGrowth * filled(), chunk_bytes(), proven_})));
    }
    // Do not read bytes of the next message: this buffer becomes the payload.
    return {buffer_.get() + end_, std::min(capacity_ - end_, wanted_ - filled())};
  }
  const std::size_t missing = wanted_ > filled() ? wanted_ - filled() : 1;
  const std::size_t space = capacity_ - end_;
  // The chunk is nearly full and holds only a small part of a message. Moving that part is cheaper
  // than many short reads.
  const bool nearly_full = space < chunk_bytes() / 4 && filled() < chunk_bytes() / 4;
  // After a large message, read only the beginning of the next one, so that the rest can be read
  // directly into its own buffer.
  const bool head_only = empty() && proven_ > chunk_bytes();
  // A buffer that grew for a large header may contain more complete messages than fit into one
  // chunk.
  const std::size_t waiting = filled() < chunk_bytes() ? 0 : filled();
  if (space < missing || nearly_full) {
    relocate(head_only ? kFirstChunkBytes : waiting + chunk_bytes());
  }
  return {buffer_.get() + end_, capacity_ - end_};
}

void ReadBuffer::commit(std::size_t n) {
  end_ += n;
  CHECK(end_ <= capacity_);
  // The buffer was too small for the available bytes.
  if (end_ == capacity_) chunk_ = std::min(kGrowth * chunk_, kChunkBytes);
}

bool ReadBuffer::await(std::size_t bytes) {
  wanted_ = bytes;
  return filled() >= bytes;
}

Payload ReadBuffer::cut(std::size_t at, std::size_t bytes) {
  if (bytes == 0) return {};
  const std::span view(buffer_.get() + begin_ + at, bytes);
  // A slice keeps the whole buffer alive, so copy small payloads.
  if (bytes < kCopyMax || bytes < capacity_ / 4) return Payload::copy_of(view);
  shared_ = true;
  return Payload::from_exclusive_range(buffer_, view);
}

void ReadBuffer::pop() {
  CHECK(wanted_ <= filled());
  begin_ += wanted_;
  proven_ = std::exchange(wanted_, prefix_bytes_);
}

void ReadBuffer::trim() {
  if (empty() && capacity_ > kChunkBytes) relocate(kFirstChunkBytes);
}

void ReadBuffer::release() {
  CHECK(empty());
  buffer_.reset();
  shared_ = false;
  capacity_ = begin_ = end_ = proven_ = 0;
  chunk_ = kFirstChunkBytes;
}

void ReadBuffer::relocate(std::size_t bytes) {
  const Bytes rest = unread();
  CHECK(rest.size() <= bytes);
  if (!shared_ && capacity_ >= bytes && capacity_ <= kChunkBytes) {
    std::memmove(buffer_.get(), rest.data(), rest.size());
  } else {
    auto fresh = std::make_shared_for_overwrite<std::byte[]>(bytes);
    std::ranges::copy(rest, fresh.get());
    buffer_ = std::move(fresh);
    capacity_ = bytes;
    shared_ = false;
  }
  end_ = rest.size();
  begin_ = 0;
}

std::vector<std::byte>& SendQueue::open_buffer() {
  if (buffers_.empty() || buffers_.back().own.empty() ||
      buffers_.back().own.size() >= kSendBufferBytes) {
    buffers_.push_back({.own = std::exchange(spare_, {}), .shared = {}});
  }
  return buffers_.back().own;
}

void SendQueue::add(Payload slice) {
  bytes_ += slice.size();
  if (slice.size() > kCopiedSliceMax) {
    buffers_.push_back({.own = {}, .shared = std::move(slice)});
  } else if (!slice.empty()) {
    const Bytes bytes = slice.bytes();
    std::vector<std::byte>& copy = open_buffer();
    copy.insert(copy.end(), bytes.begin(), bytes.end());
  }
}

std::size_t SendQueue::output(std::span<Bytes> buffers) const {
  const std::size_t count = std::min(buffers_.size(), buffers.size());
  for (std::size_t i = 0; i < count; ++i) buffers[i] = buffers_[i].bytes();
  if (count > 0) buffers[0] = buffers[0].subspan(begin_);
  return count;
}

void SendQueue::sent(std::size_t bytes) {
  CHECK(bytes <= bytes_);
  bytes_ -= bytes;
  bytes_sent_ += bytes;
  begin_ += bytes;
  while (!buffers_.empty() && begin_ >= buffers_.front().bytes().size()) {
    begin_ -= buffers_.front().bytes().size();
    spare_ = std::move(buffers_.front().own);
    spare_.clear();
    buffers_.pop_front();
  }
}

void SendQueue::clear() {
  buffers_.clear();
  begin_ = bytes_ = 0;
}

bool Progress::stalled(std::uint64_t now_at, MonotonicTime now, Duration deadline) {
  if (!since || position != now_at) {
    since = now;
    position = now_at;
  }
  return now - *since >= deadline;
}

}  // namespace lignum::net
