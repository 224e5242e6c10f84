#include "net/ingest/item_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <expected>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/error.h"
#include "storage/text/utf8.h"

namespace lignum::ingest {

namespace {

// Shorter runs may be binary data, UTF-16 or UTF-32.
constexpr std::string_view kNulRun("\0\0\0\0\0\0\0\0", 8);

std::size_t item_bytes_max(const ItemReader::Options& options) {
  const bool short_ones = options.strict && options.format != InputFormat::kRecords;
  return short_ones ? ItemReader::kStrictItemBytesMax : ItemReader::kItemBytesMax;
}

bool is_json(InputFormat format) {
  return format == InputFormat::kJson || format == InputFormat::kRecords;
}

}  // namespace

ItemReader::ItemReader(Source source, Options options)
    : source_(std::move(source)),
      delimiter_(options.format == InputFormat::kNull ? '\0' : '\n'),
      bytes_max_(item_bytes_max(options)),
      strict_(options.strict),
      skips_blank_(is_json(options.format)),
      skips_nul_(!options.strict && options.format != InputFormat::kNull),
      is_raw_(options.raw || options.format == InputFormat::kNull) {}

Result<std::optional<Item>> ItemReader::next() {
  for (;;) {
    TRY_ASSIGN(item, cut());
    const bool blank = skips_blank_ && item && !item->continues &&
                       item->text.find_first_not_of(" \t\r") == std::string_view::npos;
    if (!blank) return item;
  }
}

Result<std::optional<Item>> ItemReader::cut() {
  for (;;) {
    if (skips_nul_ && !skip_nul_run()) {
      if (ended_) return std::nullopt;
      TRY(read_more());
      continue;
    }
    const std::string_view buffer = buffer_;
    const std::size_t end = std::min(buffer.find(delimiter_, searched_), buffer.size());
    if (const auto run = find_nul_run(end)) return take(*run - position_);
    if (end < buffer.size()) return take_delimited(end - position_);
    const std::size_t unread = end - position_;
    if (ended_ && unread == 0) return std::nullopt;
    if (ended_) return take(unread);
    if (unread > bytes_max_) return take_fragment();
    // A run of NUL bytes may begin in the last bytes.
    searched_ = std::max(position_, end - std::min(end, kNulRun.size() - 1));
    TRY(read_more());
  }
}

std::optional<std::size_t> ItemReader::find_nul_run(std::size_t end) const {
  if (!skips_nul_) return std::nullopt;
  const std::size_t run = std::string_view(buffer_).substr(0, end).find(kNulRun, searched_);
  if (run == std::string_view::npos) return std::nullopt;
  return run;
}

bool ItemReader::skip_nul_run() {
  for (;;) {
    const std::string_view rest = std::string_view(buffer_).substr(position_);
    if (!in_nul_run_ && !rest.starts_with(kNulRun)) return true;
    const std::size_t bytes = std::min(rest.find_first_not_of('\0'), rest.size());
    if (left_out_.nul_bytes == 0) left_out_.first_item = ended_items_ + 1;
    left_out_.nul_bytes += bytes;
    position_ += bytes;
    searched_ = position_;
    in_nul_run_ = bytes == rest.size();
    if (in_nul_run_) return false;
    if (buffer_[position_] != delimiter_) return true;
    // A line of only NUL bytes is not an item.
    searched_ = ++position_;
    ++ended_items_;
  }
}

Item ItemReader::take(std::size_t bytes) {
  Item item{.text = std::string_view(buffer_).substr(position_, bytes)};
  if (number_ == 0 && !is_raw_ && item.text.starts_with(kByteOrderMark)) {
    item.text.remove_prefix(kByteOrderMark.size());
  }
  position_ += bytes;
  searched_ = position_;
  number_ = ended_items_ + 1;
  return item;
}

Item ItemReader::take_delimited(std::size_t bytes) {
  Item item = take(bytes);
  if (!is_raw_ && item.text.ends_with('\r')) item.text.remove_suffix(1);
  searched_ = ++position_;
  ++ended_items_;
  return item;
}

Result<std::optional<Item>> ItemReader::take_fragment() {
  if (strict_) return fail(Errc::kTooLarge, fmt::format("it is longer than {} bytes", bytes_max_));
  Item fragment = take(utf8_boundary(std::string_view(buffer_).substr(position_), bytes_max_));
  fragment.continues = true;
  return fragment;
}

Result<void> ItemReader::read_more() {
  constexpr std::size_t kReadBytes = std::size_t{64} << 10;
  buffer_.erase(0, position_);
  searched_ -= position_;
  position_ = 0;
  const std::size_t filled = buffer_.size();
  buffer_.resize(filled + kReadBytes);
  const auto got = source_(buffer_.data() + filled, kReadBytes);
  buffer_.resize(filled + (got ? *got : 0));
  if (!got) return std::unexpected(got.error());
  ended_ = *got == 0;
  return {};
}

}  // namespace lignum::ingest
