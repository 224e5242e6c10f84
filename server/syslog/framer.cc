#include "server/syslog/framer.h"

#include <algorithm>
#include <charconv>
#include <cstddef>
#include <optional>
#include <string_view>

#include "storage/text/encoding.h"
#include "storage/text/utf8.h"

namespace lignum::server::syslog {

void Framer::append(std::string_view bytes) {
  buffer_.erase(0, start_);
  start_ = 0;
  buffer_.append(bytes);
}

void Framer::shrink() {
  append({});
  buffer_.shrink_to_fit();
}

bool Framer::begin_frame() {
  constexpr std::size_t kCountDigitsMax = 8;
  const std::string_view text = strip_left(rest(), std::string_view("\r\n\0", 3));
  start_ = buffer_.size() - text.size();
  if (text.empty()) return false;
  const std::string_view head = text.substr(0, kCountDigitsMax + 1);
  const std::size_t digits = std::min(head.find_first_not_of("0123456789"), head.size());
  if (digits > 0 && digits <= kCountDigitsMax && text.front() != '0') {
    const std::string_view after = text.substr(digits);
    if (after.empty() || after == " ") return false;
    // A line without a priority may begin with a number, too.
    if (after.starts_with(has_seen_count_ ? " " : " <")) {
      // NOLINTNEXTLINE(bugprone-suspicious-stringview-data-usage): the end is passed too.
      std::from_chars(text.data(), text.data() + digits, remaining_);
      start_ += digits + 1;
      has_seen_count_ = true;
      state_ = State::kCounted;
      return true;
    }
  }
  scanned_ = 0;
  state_ = State::kDelimited;
  return true;
}

Frame Framer::take_last(std::size_t bytes) {
  const Frame frame{.text = rest().substr(0, bytes)};
  start_ += bytes;
  state_ = State::kBetween;
  return frame;
}

std::optional<Frame> Framer::next() {
  if (state_ == State::kBetween && !begin_frame()) return std::nullopt;
  const std::string_view text = rest();
  if (state_ == State::kCounted) {
    if (remaining_ <= std::min(text.size(), kFrameBytesMax)) return take_last(remaining_);
  } else {
    const std::string_view window = text.substr(0, kFrameBytesMax + 1);
    const auto* const end = std::ranges::find_if(window.substr(scanned_).begin(), window.end(),
                                                 [](char c) { return c == '\n' || c == '\0'; });
    scanned_ = static_cast<std::size_t>(end - window.begin());
    if (scanned_ < window.size()) return take_last(scanned_);
  }
  if (text.size() <= kFrameBytesMax) return std::nullopt;
  const std::size_t bytes = utf8_boundary(text, kFrameBytesMax);
  start_ += bytes;
  (state_ == State::kCounted ? remaining_ : scanned_) -= bytes;
  return Frame{.text = text.substr(0, bytes), .continues = true};
}

std::optional<Frame> Framer::finish() {
  if (rest().empty()) return std::nullopt;
  const bool counted = state_ == State::kCounted;
  Frame frame = take_last(rest().size());
  frame.truncated = counted;
  return frame;
}

bool Framer::awaits_delimiter() const { return state_ == State::kDelimited; }

}  // namespace lignum::server::syslog
