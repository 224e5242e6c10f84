#pragma once

// Splits the bytes of a TCP or TLS connection into syslog messages (RFC 6587, RFC 5425).
//
// A frame is either octet-counted ("11 <13>1 - ...") or ends with LF or NUL. The framing is
// detected for each frame, and no input is an error: what has no valid count is a delimited frame.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace lignum::server::syslog {

// A message, or a fragment of a long one.
struct Frame {
  std::string_view text;
  // The next frame has more of the same message.
  bool continues = false;
  // The input ended before the announced number of bytes.
  bool truncated = false;
};

// Does no I/O. The frames do not depend on how the input is divided among the calls of append().
// Not thread-safe.
class Framer {
 public:
  // Longer messages are returned in fragments.
  static constexpr std::size_t kFrameBytesMax = std::size_t{256} << 10;

  // Invalidates the frames that were returned.
  void append(std::string_view bytes);
  // Returns nothing if more input is needed. Empty lines are skipped.
  [[nodiscard]] std::optional<Frame> next();
  // Returns the incomplete message at the end of the input, if any. next() must have returned
  // nothing.
  [[nodiscard]] std::optional<Frame> finish();

  // True if the input ends within a message that has no octet count.
  [[nodiscard]] bool awaits_delimiter() const;
  [[nodiscard]] std::size_t buffer_bytes() const { return buffer_.capacity(); }
  // Frees unused memory. Invalidates the frames that were returned.
  void shrink();

 private:
  enum class State : std::uint8_t { kBetween, kCounted, kDelimited };

  [[nodiscard]] std::string_view rest() const { return std::string_view(buffer_).substr(start_); }
  // Detects the framing of the next message. Returns false if that needs more input.
  [[nodiscard]] bool begin_frame();
  [[nodiscard]] Frame take_last(std::size_t bytes);

  std::string buffer_;
  // The bytes of buffer_ that have been consumed.
  std::size_t start_ = 0;
  State state_ = State::kBetween;
  // kCounted: the bytes of the message that have not been returned.
  std::size_t remaining_ = 0;
  // kDelimited: the bytes of rest() that are known to contain no delimiter.
  std::size_t scanned_ = 0;
  bool has_seen_count_ = false;
};

}  // namespace lignum::server::syslog
