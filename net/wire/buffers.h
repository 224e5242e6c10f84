#pragma once

// Protocol-independent read and send buffers for a connection, used by the code that parses and
// writes its messages. Not thread-safe.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "raft/base/payload.h"
#include "raft/base/time.h"

namespace lignum::net {

// Received bytes that have not been parsed yet. The caller knows where messages end. It reads from
// the socket into prepare() and calls commit(). It then parses the message size from unread(),
// calls await() with that size and, once the message is complete, cut() and pop().
//
// Small messages share one reused buffer, the chunk. It starts at kFirstChunkBytes and grows up to
// kChunkBytes while reads fill it, so a quiet connection needs little memory. A larger message gets
// its own buffer, which grows with the bytes received and not with the size that was announced: to
// at most 4 times the bytes received (16 times below one MiB), or the size of the previous message.
class ReadBuffer {
 public:
  static constexpr std::size_t kFirstChunkBytes = std::size_t{4} << 10;
  static constexpr std::size_t kChunkBytes = std::size_t{64} << 10;
  static constexpr std::size_t kCopyMax = std::size_t{16} << 10;

  // Each message begins with a prefix of `prefix_bytes` that determines its size.
  ReadBuffer(std::size_t prefix_bytes, std::size_t message_bytes_max)
      : prefix_bytes_(prefix_bytes), message_bytes_max_(message_bytes_max), wanted_(prefix_bytes) {}
  void set_message_bytes_max(std::size_t bytes) { message_bytes_max_ = bytes; }

  // Returns free space for the next read; never empty.
  [[nodiscard]] std::span<std::byte> prepare();
  // Records that the caller has written `n` bytes to the space from prepare().
  void commit(std::size_t n);

  // Returns the received bytes that pop() has not consumed. The view is valid until the next
  // prepare(), trim() or release().
  [[nodiscard]] Bytes unread() const { return {buffer_.get() + begin_, filled()}; }
  // Sets the size of the message at the front of unread(), including its prefix. Returns true if it
  // has been received completely.
  [[nodiscard]] bool await(std::size_t bytes);
  // Returns `bytes` bytes of unread(), starting at `at`, as a Payload that the caller may keep. A
  // payload smaller than kCopyMax is a copy, so that it does not keep the chunk alive.
  [[nodiscard]] Payload cut(std::size_t at, std::size_t bytes);
  // Consumes the message for which await() returned true.
  void pop();
  // Call after pop(). If no unread bytes remain, gives up the buffer of a large message, so that
  // the buffer is freed together with the payloads from cut().
  void trim();
  // Returns the size of the chunk, or 0 while a large message's own buffer replaces it.
  [[nodiscard]] std::size_t chunk_capacity() const {
    return capacity_ > kChunkBytes ? 0 : capacity_;
  }

  // Size of the message that is being received, if it needs its own buffer; otherwise 0.
  [[nodiscard]] std::size_t large_message() const { return wanted_ > kChunkBytes ? wanted_ : 0; }
  [[nodiscard]] bool empty() const { return begin_ == end_; }
  // Frees the buffer, so that an idle connection uses no memory. empty() must be true.
  void release();
  [[nodiscard]] bool holds_buffer() const { return buffer_ != nullptr; }
  [[nodiscard]] std::size_t capacity() const { return capacity_; }

 private:
  [[nodiscard]] std::size_t filled() const { return end_ - begin_; }
  [[nodiscard]] std::size_t chunk_bytes() const;
  // Moves the unread bytes to the front of a buffer of at least `bytes`. There must not be more
  // than `bytes` of them.
  void relocate(std::size_t bytes);

  std::size_t prefix_bytes_;
  std::size_t message_bytes_max_;
  // If payloads share the buffer (shared_), it is replaced and never overwritten.
  std::shared_ptr<std::byte[]> buffer_;
  bool shared_ = false;
  std::size_t capacity_ = 0;
  std::size_t chunk_ = kFirstChunkBytes;
  // The unread bytes are [begin_, end_).
  std::size_t begin_ = 0;
  std::size_t end_ = 0;
  // Size of the message that begins at begin_, as far as it is known.
  std::size_t wanted_;
  // Size of the last complete message.
  std::size_t proven_ = 0;
};

// The queue of bytes to send. Small writes are coalesced; large payloads are not copied.
class SendQueue {
 public:
  // Calls `append` with a std::vector<std::byte>&. The bytes that `append` adds to its end are
  // queued.
  template <class Append>
  void write(Append append) {
    std::vector<std::byte>& own = open_buffer();
    const std::size_t before = own.size();
    append(own);
    bytes_ += own.size() - before;
  }
  // Queues `slice` after the bytes that were written so far.
  void add(Payload slice);

  // output() fills `buffers` with views of the bytes to send next, and returns how many views it
  // filled. sent() removes the first `bytes` from the queue.
  [[nodiscard]] std::size_t output(std::span<Bytes> buffers) const;
  void sent(std::size_t bytes);

  // The number of queued bytes that are not sent yet.
  [[nodiscard]] std::size_t bytes() const { return bytes_; }
  // The total number of bytes sent since the connection was opened.
  [[nodiscard]] std::uint64_t bytes_sent() const { return bytes_sent_; }
  // The capacity of the spare buffer, which was sent completely and is kept for the next write().
  [[nodiscard]] std::size_t spare_bytes() const { return spare_.capacity(); }
  // Discards all queued bytes.
  void clear();
  // Frees the spare buffer.
  void release_idle() { spare_ = std::vector<std::byte>(); }

 private:
  // Either an owned buffer, to which further small writes are appended, or a shared payload.
  struct Buffer {
    std::vector<std::byte> own;
    Payload shared;
    [[nodiscard]] Bytes bytes() const { return own.empty() ? shared.bytes() : Bytes(own); }
  };
  std::vector<std::byte>& open_buffer();

  std::deque<Buffer> buffers_;
  // A buffer that was sent completely, retained for reuse.
  std::vector<std::byte> spare_;
  // Number of bytes of the first buffer that were already sent.
  std::size_t begin_ = 0;
  std::size_t bytes_ = 0;
  std::uint64_t bytes_sent_ = 0;
};

// Detects stalls: tracks a counter (`position`), such as the bytes sent, and the time at which it
// last advanced (`since`, which is nullopt before the first stalled()).
struct Progress {
  std::uint64_t position = 0;
  std::optional<MonotonicTime> since;
  // Records that the counter has the value `now_at`. Returns true if the counter has not advanced
  // for the duration `deadline`.
  [[nodiscard]] bool stalled(std::uint64_t now_at, MonotonicTime now, Duration deadline);
};

}  // namespace lignum::net
