#include "cli/agent/followed_file.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <limits>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "cli/agent/follow_state.h"
#include "cli/agent/log_file.h"
#include "cli/input/multiline.h"
#include "cli/input/multiline_assembler.h"
#include "net/client/client.h"
#include "net/ingest/item_reader.h"
#include "net/ingest/record_parser.h"
#include "net/wire/client_credentials.h"
#include "raft/base/check.h"
#include "storage/format/record_fields.h"
#include "storage/parse/container_log_parser.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

namespace {

constexpr std::string_view kHole("\0\0\0\0\0\0\0\0", 8);

}  // namespace

void LineCutter::add(std::string_view bytes) {
  buffer_.erase(0, used_);
  searched_ -= used_;
  used_ = 0;
  buffer_ += bytes;
}

void LineCutter::drop(std::size_t bytes) {
  used_ += bytes;
  begin_ += bytes;
  searched_ = std::max(searched_, used_);
}

void LineCutter::skip_nul_bytes() {
  const std::string_view rest = std::string_view(buffer_).substr(used_);
  if (!after_nul_ && !rest.starts_with(kHole)) return;
  const std::size_t bytes = std::min(rest.find_first_not_of('\0'), rest.size());
  drop(bytes);
  after_nul_ = bytes == rest.size();
  // A line that consists only of NUL bytes is dropped.
  if (!after_nul_ && rest[bytes] == '\n') drop(1);
}

LineCutter::Line LineCutter::take(std::size_t bytes, std::size_t delimiter_bytes) {
  std::string_view text = std::string_view(buffer_).substr(used_, bytes);
  if (delimiter_bytes > 0 && !options_.raw && text.ends_with('\r')) text.remove_suffix(1);
  const std::uint64_t begin = begin_;
  if (begin == 0 && !options_.raw && text.starts_with(kByteOrderMark)) {
    text.remove_prefix(kByteOrderMark.size());
  }
  drop(bytes + delimiter_bytes);
  chunk_of_.reset();
  return {.text = text, .begin = begin, .next = begin_};
}

std::optional<LineCutter::Line> LineCutter::next() {
  skip_nul_bytes();
  const std::string_view buffer = buffer_;
  const std::size_t newline = buffer.find('\n', searched_);
  const std::size_t end = std::min(newline, buffer.size());
  const std::size_t hole = buffer.substr(0, end).find(kHole, searched_);
  if (hole != std::string_view::npos) return take(hole - used_, 0);
  if (newline != std::string_view::npos) return take(end - used_, 1);
  // A hole may begin in the last bytes.
  searched_ = std::max(used_, end - std::min(end, kHole.size() - 1));
  if (end - used_ <= kLineBytesMax) return std::nullopt;
  const std::uint64_t begin = chunk_of_.value_or(begin_);
  Line chunk = take(utf8_boundary(buffer.substr(used_), kLineBytesMax), 0);
  chunk.next = begin;
  chunk.continues = true;
  chunk_of_ = begin;
  return chunk;
}

std::optional<LineCutter::Line> LineCutter::rest() {
  if (!holds()) return std::nullopt;
  return take(buffer_.size() - used_, 0);
}

namespace {

// The UTF-8 byte order mark, with which Windows programs start a file.
constexpr std::string_view kUtf8Bom = "\xEF\xBB\xBF";

std::string position_text(std::string_view name, const FilePosition& position) {
  std::string text = fmt::format("{}:{}", name, position.position);
  if (position.tail) {
    text += fmt::format("{}{:08x}", position.is_encrypted ? '~' : '/', *position.tail);
  }
  for (std::size_t i = 0; i < position.ends.size(); ++i) {
    if (position.ends.at(i) > position.position)
      text += fmt::format(":{}:{}", i, position.ends.at(i));
  }
  return text;
}

// Encrypts or decrypts a hash. A name and a position always have the same hash, so no pad is used
// for two values.
std::uint32_t apply_pad(std::uint32_t tail, std::string_view key, std::string_view name,
                        std::uint64_t position) {
  const net::KeyHash pad = net::hash_key(fmt::format("{}{}:{}", key, name, position));
  for (std::size_t i = 0; i < sizeof(tail); ++i)
    tail ^= std::to_integer<std::uint32_t>(pad.at(i)) << (8 * i);
  return tail;
}

// Consumes `sign` and the number after it from the front of `text`.
std::optional<std::uint64_t> take_number(std::string_view& text, char sign = ':', int base = 10) {
  std::uint64_t number = 0;
  if (!text.starts_with(sign)) return std::nullopt;
  const char* const end = text.data() + text.size();
  const auto [rest, error] = std::from_chars(text.data() + 1, end, number, base);
  if (error != std::errc{}) return std::nullopt;
  text = {rest, end};
  return number;
}

// Returns the longest possible position text, to reserve space in records.
std::string longest_position(std::string_view name) {
  constexpr std::uint64_t kMost = std::numeric_limits<std::uint64_t>::max();
  return position_text(name, {.position = kMost - 1, .tail = 0, .ends = {kMost}});
}

ingest::InputOptions with_file(ingest::InputOptions input, const TrackedFile& tracked,
                               const std::string& position) {
  // Ingest rules protect only the first field with this name.
  std::erase_if(input.fields, [](const Field& field) { return field.name == kPositionField; });
  input.fields.push_back({.name = std::string(kFileField), .value = tracked.path});
  input.fields.push_back({.name = std::string(kPositionField), .value = position});
  const auto add = [&input](std::string_view name, std::string_view value) {
    if (std::ranges::find(input.fields, name, &Field::name) != input.fields.end()) return;
    input.fields.push_back({.name = std::string(name), .value = std::string(value)});
  };
  if (const auto origin = storage::container_of(tracked.path)) {
    add("namespace", origin->space);
    add("pod", origin->pod);
    add("container", origin->container);
  }
  return input;
}

bool is_blank(std::string_view text) {
  return text.find_first_not_of(" \t\r") == std::string_view::npos;
}

}  // namespace

std::optional<std::pair<std::string_view, FilePosition>> parse_file_position(
    std::string_view text) {
  const std::string_view name = text.substr(0, text.find(':'));
  text.remove_prefix(name.size());
  const auto position = take_number(text);
  if (!position) return std::nullopt;
  FilePosition found{.position = *position, .is_encrypted = text.starts_with('~')};
  if (const auto tail = take_number(text, found.is_encrypted ? '~' : '/', 16)) {
    found.tail = static_cast<std::uint32_t>(*tail);
  }
  if (!text.empty()) {
    const auto output = take_number(text);
    const auto end = take_number(text);
    if (!output || !end || !text.empty() || *output >= found.ends.size()) return std::nullopt;
    found.ends.at(*output) = *end;
  }
  return std::pair(name, found);
}

std::optional<std::uint32_t> plain_tail(std::string_view name, const FilePosition& position,
                                        std::string_view key) {
  if (!position.tail || !position.is_encrypted) return position.tail;
  if (key.empty()) return std::nullopt;
  return apply_pad(*position.tail, key, name, position.position);
}

FollowedFile::FollowedFile(std::uint32_t number, TrackedFile tracked, LogFile file,
                           ingest::InputOptions input, const JoinRule& rule,
                           std::string position_key)
    : number_(number),
      tracked_(std::move(tracked)),
      file_(std::move(file)),
      reserved_position_(longest_position(tracked_.name)),
      position_key_(std::move(position_key)),
      input_(with_file(std::move(input), tracked_, reserved_position_)),
      record_builder_(input_, tracked_.name),
      cutter_(tracked_.position, {.raw = input_.raw}),
      lines_(rule),
      record_begin_(tracked_.position),
      seen_ns_(tracked_.seen_ns),
      grown_at_(Clock::now()),
      content_(file_.content()) {
  CHECK(!input_.mask || !position_key_.empty());
  skip_to({.ends = tracked_.ends});
}

bool FollowedFile::begins() {
  if (tracked_.trace.end > 0) return false;
  const FileStat file_stat = file_.file_stat();
  const bool was_written = file_stat.changed_ns + kClockLagNs >= tracked_.seen_ns;
  tracked_.trace = file_.present_trace(0);
  if (tracked_.trace.end > 0) tracked_.written_ns = file_stat.written_ns;
  content_ = file_.content();
  return was_written || tracked_.trace.end > 0;
}

bool FollowedFile::holds_prefix(const FileStat& file_stat, Clock::time_point now) {
  // An idle file is compared in full, a constantly growing one only by its trace. This reads at
  // most 1 MiB per second.
  constexpr std::uint64_t kBytesPerMs = 1 << 10;
  const std::chrono::milliseconds pause(tracked_.prefix.end / kBytesPerMs);
  if (file_stat.written_ns == tracked_.written_ns) return true;
  if (compared_at_ && now - *compared_at_ < pause) return true;
  compared_at_ = now;
  return file_.holds(tracked_.prefix);
}

bool FollowedFile::is_intact(const FileStat& file_stat, std::size_t got, Clock::time_point now) {
  const FileTrace present = file_.present_trace(read_to() + got);
  // The trace is checked last, so everything read above belongs to the content with this trace.
  if (file_stat.bytes < std::max(read_to(), tracked_.trace.end) || !file_.holds(tracked_.trace))
    return false;
  if (!holds_prefix(file_stat, now)) return false;
  if (present.end >= tracked_.trace.end) tracked_.trace = present;
  tracked_.written_ns = file_stat.written_ns;
  tracked_.seen_ns = seen_ns_;
  return true;
}

std::size_t FollowedFile::read_next(std::span<char> buffer) const {
  std::size_t got = file_.read(read_to(), buffer);
  if (got == 0 || buffer[got - 1] != '\0' || file_.has_data_after(read_to() + got)) return got;
  // Trailing NUL bytes are space that the program has preallocated and will fill later.
  while (got > 0 && buffer[got - 1] == '\0') --got;
  return got;
}

void FollowedFile::add_bytes(std::string_view bytes, Clock::time_point now,
                             std::deque<FollowedRecord>& records) {
  constexpr std::int64_t kNsPerMs = 1'000'000;
  grown_at_ = now;
  compared_at_ = now;
  prefix_.add(bytes);
  tracked_.prefix = prefix_.value();
  if (read_to() == 0 && bytes.starts_with(kUtf8Bom)) {
    skip_to({.position = kUtf8Bom.size()});
    bytes.remove_prefix(kUtf8Bom.size());
  }
  cutter_.add(bytes);
  age_ = {.is_new = caught_up_at_ && now - *caught_up_at_ < kNewFor,
          .latest = last_stat_.written_ns / kNsPerMs};
  last_bytes_ = bytes;
  add_lines(now, records);
  last_bytes_ = {};
  if (read_to() >= last_stat_.bytes) caught_up_at_ = now;
}

FollowedFile::Progress FollowedFile::read(std::span<char> buffer, Clock::time_point now,
                                          std::deque<FollowedRecord>& records) {
  if (!first_read_at_) first_read_at_ = now;
  if (content_ != FileContent::kText) {
    at_end_ = true;
    return Progress::kAtEnd;
  }
  const FileStat file_stat = file_.file_stat();
  if (file_stat.bytes != last_stat_.bytes || file_stat.written_ns != last_stat_.written_ns) {
    at_end_ = false;
  }
  if (!at_end_) {
    const std::size_t got = read_next(buffer);
    if (got > 0 && tracked_.trace.end == 0) {
      // Only a trace that was taken before the read shows which content the bytes belong to.
      tracked_.trace = file_.present_trace(read_to() + got);
      return Progress::kRead;
    }
    // Precedes the check, which thus covers these reads too.
    if (got > 0) prefix_.add_from(file_, read_to());
    if (!is_intact(file_stat, got, now)) return Progress::kReplaced;
    last_stat_ = file_stat;
    at_end_ = got == 0 && !buffer.empty();
    if (got > 0) {
      add_bytes({buffer.data(), got}, now, records);
      return Progress::kRead;
    }
  }
  if (buffer.empty()) return Progress::kAtEnd;
  caught_up_at_ = now;
  tracked_.seen_ns = seen_ns_;
  if (now - grown_at_ >= kLineEndsAfter) end_record({.last_line = true}, records);
  lines_.complete_idle_records(now);
  take_joined(records);
  return Progress::kAtEnd;
}

void FollowedFile::add_lines(Clock::time_point now, std::deque<FollowedRecord>& records) {
  while (const auto line = cutter_.next()) {
    if (line->continues || in_chunks_) {
      lines_.end({.parts = true});
      take_joined(records);
      in_chunks_ = line->continues;
      add_record({.text = line->text, .continues = line->continues, .age = age_},
                 {.position = line->next}, records);
      continue;
    }
    lines_.add(
        {.text = std::string(line->text), .begin = line->begin, .end = line->next, .age = age_},
        now);
    take_joined(records);
  }
  lines_.complete_idle_records(now);
  take_joined(records);
}

void FollowedFile::end_record(Ending ending, std::deque<FollowedRecord>& records) {
  if (ending.last_line) {
    if (const auto line = cutter_.rest()) {
      lines_.add(
          {.text = std::string(line->text), .begin = line->begin, .end = line->next, .age = age_},
          grown_at_);
    }
  }
  lines_.end({.parts = ending.last_line});
  take_joined(records);
}

void FollowedFile::take_joined(std::deque<FollowedRecord>& records) {
  while (const auto record = lines_.next()) {
    const JoinedLines& lines = record->lines;
    FilePosition next{.position = record->next};
    if (lines.end > record->next) next.ends.at(record->output) = lines.end;
    add_record({.text = lines.text, .container = lines.container, .age = lines.age}, next, records);
  }
}

std::optional<std::uint32_t> FollowedFile::tail_before(std::uint64_t position) const {
  const std::uint64_t begin = read_to() - last_bytes_.size();
  if (position >= begin + FileTrace::kPartBytes) {
    return tail_hash(last_bytes_.substr(0, position - begin));
  }
  const auto tail = file_.tail_before(position);
  // After a crash, the hash of newer content would lead to the wrong copy.
  return file_.holds(tracked_.trace) ? tail : std::nullopt;
}

void FollowedFile::add_record(const ingest::Item& item, const FilePosition& next,
                              std::deque<FollowedRecord>& records) {
  // The builder must see the end of a long line, or it would continue that line with the next one.
  if (input_.format == ingest::InputFormat::kJson && is_blank(item.text) &&
      !record_builder_.in_fragments())
    return;
  auto taken = record_builder_.take(item);
  // Only strict mode rejects input.
  CHECK(taken.has_value());
  has_non_utf8_text_ = has_non_utf8_text_ || taken->invalid_utf8;
  std::size_t left = taken->records.size();
  if (left == 0) {
    records.push_back(
        {.record = {}, .file = number_, .position = next.position, .is_dropped = true});
  }
  for (Record& record : taken->records) {
    // A record in parts is in the log once its last part is.
    FilePosition position = --left == 0 ? next : FilePosition{.position = record_begin_};
    position.tail = tail_before(position.position);
    if (position.tail && !position_key_.empty()) {
      position.tail = apply_pad(*position.tail, position_key_, tracked_.name, position.position);
      position.is_encrypted = true;
    }
    const bool is_ahead = std::ranges::max(position.ends) > position.position;
    const auto field = std::ranges::find(record.fields, reserved_position_, &Field::value);
    CHECK(field != record.fields.end());
    field->value = position_text(tracked_.name, position);
    records.push_back({.record = std::move(record),
                       .file = number_,
                       .position = position.position,
                       .is_ahead = is_ahead});
  }
  record_begin_ = next.position;
}

bool FollowedFile::is_copied_to(const LogFile& other) const {
  return tracked_.trace.end > 0 && other.holds(tracked_.trace) && !file_.holds(tracked_.trace);
}

void FollowedFile::skip_to(const FilePosition& sent) {
  for (std::size_t i = 0; i < sent.ends.size(); ++i) {
    tracked_.ends.at(i) = std::max(tracked_.ends.at(i), sent.ends.at(i));
    lines_.skip(i, tracked_.ends.at(i));
  }
  if (sent.position <= tracked_.position) return;
  const auto tail = plain_tail(tracked_.name, sent, position_key_);
  if (tail && file_.tail_before(sent.position) != tail) {
    // The content has been replaced since, which the next read() reports.
    tracked_.trace = {.end = sent.position, .head = std::nullopt, .tail = *tail};
  }
  tracked_.position = sent.position;
  record_begin_ = sent.position;
  cutter_ = LineCutter(sent.position, {.raw = input_.raw});
}

void FollowedFile::continue_in(LogFile copy) {
  const FileStat file_stat = copy.file_stat();
  tracked_.id = file_stat.id;
  tracked_.is_archive = copy.is_decompressed();
  // The copy lacks what was written just before the truncation, but was not truncated itself.
  const bool is_shorter = file_stat.bytes < tracked_.trace.end && copy.holds(tracked_.prefix);
  if (tracked_.is_archive || is_shorter) tracked_.trace = copy.trace(file_stat.bytes);
  file_ = std::move(copy);
  // It may include bytes that were read after the truncation.
  prefix_ = PrefixHash();
  last_stat_ = {};
  at_end_ = false;
}

}  // namespace lignum::cli
