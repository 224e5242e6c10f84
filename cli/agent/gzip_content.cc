#include "cli/agent/gzip_content.h"

#include <sys/types.h>
#include <unistd.h>
#include <zconf.h>
#include <zlib.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <utility>

#include "raft/base/check.h"

namespace lignum::cli {

// A window that moves forwards over the content.
class GzipContent::Cursor {
 public:
  explicit Cursor(int descriptor) : descriptor_(descriptor) {
    constexpr int kExpectGzip = 16;
    const int status = inflateInit2(&stream_, MAX_WBITS + kExpectGzip);
    CHECK(status == Z_OK);
  }
  Cursor(const Cursor&) = delete;
  Cursor& operator=(const Cursor&) = delete;
  ~Cursor() { inflateEnd(&stream_); }

  // Adds the next bytes to the window. Returns false at the end, or after an error.
  [[nodiscard]] bool advance() {
    const std::size_t kept = std::min(window_.size(), kKeptBytes);
    begin_ += window_.size() - kept;
    window_.erase(0, window_.size() - kept);
    window_.resize(kept + kStepBytes);
    stream_.next_out = reinterpret_cast<Bytef*>(window_.data() + kept);
    stream_.avail_out = kStepBytes;
    while (stream_.avail_out > 0 && (status_ == Z_OK || status_ == Z_STREAM_END) && fill()) {
      // A file may consist of several gzip members.
      if (status_ == Z_STREAM_END) inflateReset(&stream_);
      status_ = inflate(&stream_, Z_NO_FLUSH);
    }
    window_.resize(window_.size() - stream_.avail_out);
    return window_.size() > kept;
  }
  // After advance() has returned false, tells whether the file was intact.
  [[nodiscard]] bool is_complete() const { return status_ == Z_STREAM_END; }
  [[nodiscard]] const std::string& window() const { return window_; }
  [[nodiscard]] std::uint64_t begin() const { return begin_; }
  [[nodiscard]] std::uint64_t end() const { return begin_ + window_.size(); }

 private:
  static constexpr std::size_t kStepBytes = std::size_t{16} << 10;
  // The ranges that the agent hashes overlap by up to FileTrace::kPartBytes.
  static constexpr std::size_t kKeptBytes = std::size_t{4} << 10;

  // Returns false if there is no more input.
  [[nodiscard]] bool fill() {
    if (stream_.avail_in > 0) return true;
    const auto got = ::pread(descriptor_, input_.data(), input_.size(), input_end_);
    if (got < 0) status_ = Z_ERRNO;
    if (got <= 0) return false;
    input_end_ += got;
    stream_.next_in = input_.data();
    stream_.avail_in = static_cast<uInt>(got);
    return true;
  }

  const int descriptor_;
  z_stream stream_{};
  int status_ = Z_OK;
  std::array<Bytef, kStepBytes> input_{};
  off_t input_end_ = 0;
  std::string window_;
  std::uint64_t begin_ = 0;
};

GzipContent::GzipContent(int descriptor)
    : descriptor_(descriptor),
      cursors_{std::make_unique<Cursor>(descriptor), std::make_unique<Cursor>(descriptor)} {}

GzipContent::~GzipContent() = default;

std::unique_ptr<GzipContent> GzipContent::open(int descriptor) {
  std::unique_ptr<GzipContent> content(new GzipContent(descriptor));
  Cursor cursor(descriptor);
  while (cursor.advance()) {
    if (cursor.begin() == 0) content->head_ = cursor.window();
  }
  if (!cursor.is_complete()) return nullptr;
  content->tail_ = cursor.window();
  content->bytes_ = cursor.end();
  return content;
}

GzipContent::Cursor& GzipContent::cursor_for(std::uint64_t position) {
  auto& [behind, ahead] = cursors_;
  if (behind->begin() > ahead->begin()) std::swap(behind, ahead);
  if (ahead->begin() <= position) return *ahead;
  if (behind->begin() > position) behind = std::make_unique<Cursor>(descriptor_);
  return *behind;
}

std::size_t GzipContent::read(std::uint64_t position, std::span<char> buffer) {
  if (position >= bytes_ || buffer.empty()) return 0;
  if (position + buffer.size() <= head_.size()) {
    return head_.copy(buffer.data(), buffer.size(), position);
  }
  if (const std::uint64_t begin = bytes_ - tail_.size(); position >= begin) {
    return tail_.copy(buffer.data(), buffer.size(), position - begin);
  }
  Cursor& cursor = cursor_for(position);
  std::size_t got = 0;
  while (got < buffer.size()) {
    if (const std::uint64_t next = position + got; next < cursor.end()) {
      got += cursor.window().copy(buffer.data() + got, buffer.size() - got, next - cursor.begin());
    } else if (!cursor.advance()) {
      break;
    }
  }
  return got;
}

}  // namespace lignum::cli
