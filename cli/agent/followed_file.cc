#include "cli/agent/followed_file.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <charconv>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <limits>
#include <memory>
#include <optional>
#include <ranges>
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
#include "storage/parse/line_parser.h"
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
  std::string text = position_text(name, {.position = kMost - 1, .tail = 0, .ends = {kMost}});
  text.resize((text.size() + 1) * FollowedFile::kSpannedFilesMax, ',');
  return text;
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

// Ranks the evidence that a logger began a line with this text.
int line_start_rank(std::string_view text) {
  if (text.starts_with('{')) return 3;
  const storage::LineInfo info = storage::parse_level_and_time(text.substr(0, text.find('\n')), {});
  if (info.time) return 2;
  return info.level ? 1 : 0;
}

// True if `file` can continue a file that has `rest` after its last newline. A program may also
// have died in mid-line, so the joined line must begin in a way in which the new file does not.
bool can_continue(std::string_view rest, const LogFile& file) {
  std::string head(FileTrace::kPartBytes, '\0');
  head.resize(file.read(0, head));
  if (head.starts_with(kUtf8Bom)) return false;
  return rest.empty() || line_start_rank(std::string(rest) + head) > line_start_rank(head);
}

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

}  // namespace

std::vector<std::pair<std::string_view, FilePosition>> parse_file_positions(std::string_view text) {
  std::vector<std::pair<std::string_view, FilePosition>> positions;
  for (const auto one :
       std::views::split(text, ',') | std::views::take(FollowedFile::kSpannedFilesMax)) {
    if (const auto found = parse_file_position({one.begin(), one.end()}))
      positions.push_back(*found);
  }
  return positions;
}

std::optional<std::uint32_t> plain_tail(std::string_view name, const FilePosition& position,
                                        std::string_view key) {
  if (!position.tail || !position.is_encrypted) return position.tail;
  if (key.empty()) return std::nullopt;
  return apply_pad(*position.tail, key, name, position.position);
}

FollowedFile::Source::Source(FollowedFile& file, ingest::InputOptions options, const JoinRule& rule)
    : files{{.file = &file}},
      reserved_position(longest_position(file.tracked_.name)),
      input(with_file(std::move(options), file.tracked_, reserved_position)),
      builder(input, file.tracked_.name),
      cutter(file.tracked_.position, {.raw = input.raw}),
      lines(rule),
      record_begin(file.tracked_.position) {}

FollowedFile::FollowedFile(std::uint32_t number, TrackedFile tracked, LogFile file,
                           ingest::InputOptions input, const JoinRule& rule,
                           std::string position_key)
    : number_(number),
      tracked_(std::move(tracked)),
      file_(std::move(file)),
      position_key_(std::move(position_key)),
      source_(std::make_unique<Source>(*this, std::move(input), rule)),
      seen_ns_(tracked_.seen_ns),
      grown_at_(Clock::now()),
      content_(file_.content()) {
  CHECK(!source_->input.mask || !position_key_.empty());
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
  if (source_->cutter.end() == 0 && bytes.starts_with(kUtf8Bom)) {
    skip_to({.position = kUtf8Bom.size()});
    bytes.remove_prefix(kUtf8Bom.size());
  }
  source_->cutter.add(bytes);
  age_ = {.is_new = caught_up_at_ && now - *caught_up_at_ < kNewFor,
          .latest = last_stat_.written_ns / kNsPerMs};
  last_bytes_ = bytes;
  // After a longer pause, as in an outage, the rest of a record may be waiting further on.
  constexpr Clock::duration kStepMax = MultilineAssembler::kRecordEndsAfter / 4;
  source_->now += std::min(now - std::exchange(ticked_at_, now), kStepMax);
  add_lines(source_->now, records);
  last_bytes_ = {};
  if (read_to() >= last_stat_.bytes) caught_up_at_ = now;
}

FollowedFile::Progress FollowedFile::read(std::span<char> buffer, Clock::time_point now,
                                          std::deque<FollowedRecord>& records) {
  if (!first_read_at_) first_read_at_ = now;
  if (content_ != FileContent::kText || is_taken_over_) {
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
  return Progress::kAtEnd;
}

void FollowedFile::end_idle_records(Clock::time_point now, std::deque<FollowedRecord>& records) {
  if (now - grown_at_ >= kLineEndsAfter) end_record({.last_line = true}, records);
  // A runtime cuts the pending line at a rotation. Its rest follows only when the program flushes
  // its buffer again, so it gets as long as a line without a newline.
  const Clock::duration waited = now - std::exchange(ticked_at_, now);
  if (is_listed) source_->now += waited;
  if (now - grown_at_ >= MultilineAssembler::kRecordEndsAfter) end_record({}, records);
  source_->lines.complete_idle_records(source_->now);
  take_joined(records);
}

bool FollowedFile::take_over(FollowedFile& previous, std::deque<FollowedRecord>& records) {
  Source& source = *previous.source_;
  if (source_->cutter.end() > 0 || previous.read_to() == 0 || content_ != FileContent::kText)
    return false;
  while (source.files.size() == kSpannedFilesMax) {
    if (!source.lines.end_oldest()) previous.end_record({.last_line = true}, records);
    previous.take_joined(records);
  }
  const std::uint64_t end = source.cutter.end();
  if (source.record_begin == end || !can_continue(source.cutter.held(), file_)) return false;
  // A rotated file that had to wait for a descriptor can come after the current one.
  const auto at_path = stat_path(tracked_.path);
  if (at_path && at_path->id == previous.tracked_.id) return false;

  // The previous file gets this file's unused state, because a program may still write to it.
  source_->files = {{.file = &previous}};
  source_->record_begin = previous.read_to();
  source_->cutter = LineCutter(previous.read_to(), {.raw = source.input.raw});
  for (std::size_t i = 0; i < tracked_.ends.size(); ++i) {
    source_->lines.skip(i, 0);
    source.lines.skip(i, tracked_.ends.at(i) > 0 ? end + tracked_.ends.at(i) : 0);
  }
  source.files.push_back({.file = this, .base = end});
  if (source.files.size() + source.unsent_positions.size() > kSpannedFilesMax)
    source.unsent_positions.erase(source.unsent_positions.begin());
  std::swap(source_, previous.source_);
  ticked_at_ = previous.ticked_at_;
  previous.is_taken_over_ = true;
  return true;
}

void FollowedFile::add_lines(Clock::time_point now, std::deque<FollowedRecord>& records) {
  while (const auto line = source_->cutter.next()) {
    if (line->continues || source_->in_chunks) {
      source_->lines.end({.parts = true});
      take_joined(records);
      source_->in_chunks = line->continues;
      add_record({.text = line->text, .continues = line->continues, .age = age_},
                 {.position = line->next}, records);
      continue;
    }
    source_->lines.add(
        {.text = std::string(line->text), .begin = line->begin, .end = line->next, .age = age_},
        now);
    take_joined(records);
  }
  source_->lines.complete_idle_records(now);
  take_joined(records);
}

void FollowedFile::end_record(Ending ending, std::deque<FollowedRecord>& records) {
  if (ending.last_line) {
    if (const auto line = source_->cutter.rest()) {
      source_->lines.add(
          {.text = std::string(line->text), .begin = line->begin, .end = line->next, .age = age_},
          source_->now);
    }
  }
  source_->lines.end({.parts = ending.last_line});
  take_joined(records);
  // Blank and skipped lines yield no record that would release the earlier files.
  if (source_->files.size() > 1 && !holds_lines())
    push_record({.is_dropped = true}, {.position = source_->cutter.end()}, records);
}

void FollowedFile::take_joined(std::deque<FollowedRecord>& records) {
  while (const auto record = source_->lines.next()) {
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

void FollowedFile::add_record(ingest::Item item, const FilePosition& next,
                              std::deque<FollowedRecord>& records) {
  // The builder must see the end of a long line, or it would continue that line with the next one.
  if (source_->input.format == ingest::InputFormat::kJson && is_blank(item.text) &&
      !source_->builder.in_fragments())
    return;
  if (info) item.source_fields = info->fields;
  auto taken = source_->builder.take(item);
  // Only strict mode rejects input.
  CHECK(taken.has_value());
  if (info && info->is_excluded) *taken = {};
  has_non_utf8_text_ = has_non_utf8_text_ || taken->invalid_utf8;
  std::size_t left = taken->records.size();
  if (left == 0) push_record({.is_dropped = true}, next, records);
  for (Record& record : taken->records) {
    // A record in parts is in the log once its last part is.
    push_record({.record = std::move(record)},
                --left == 0 ? next : FilePosition{.position = source_->record_begin}, records);
  }
}

std::string FollowedFile::hashed_text(FilePosition position) const {
  position.tail = tail_before(position.position);
  if (position.tail && !position_key_.empty()) {
    position.tail = apply_pad(*position.tail, position_key_, tracked_.name, position.position);
    position.is_encrypted = true;
  }
  return position_text(tracked_.name, position);
}

void FollowedFile::push_record(FollowedRecord record, const FilePosition& next,
                               std::deque<FollowedRecord>& records) {
  std::vector<std::string>& texts = source_->unsent_positions;
  const std::uint64_t reach = std::max(next.position, std::ranges::max(next.ends));
  for (const auto& [file, begin] : source_->files) {
    const std::uint64_t end = begin + file->read_to();
    const auto in_file = [&](std::uint64_t at) { return std::clamp(at, begin, end) - begin; };
    FilePosition position{.position = in_file(next.position)};
    std::ranges::transform(next.ends, position.ends.begin(), in_file);
    const bool is_finished = file != this && next.position >= end;
    if (is_finished) file->is_taken_over_ = false;
    if (is_finished || !record.is_dropped) texts.push_back(file->hashed_text(position));
    record.file = file->number_;
    record.position = position.position;
    if (reach <= end) break;
    record.earlier.emplace_back(record.file, record.position);
  }
  std::erase_if(source_->files, [this](const Source::Part& part) {
    return part.file != this && !part.file->is_taken_over_;
  });
  if (!record.is_dropped) {
    const auto field =
        std::ranges::find(record.record.fields, source_->reserved_position, &Field::value);
    CHECK(field != record.record.fields.end());
    field->value = fmt::to_string(fmt::join(texts, ","));
    texts.clear();
  }
  record.is_ahead = reach > next.position;
  source_->record_begin = next.position;
  records.push_back(std::move(record));
}

bool FollowedFile::is_copied_to(const LogFile& other) const {
  return tracked_.trace.end > 0 && other.holds(tracked_.trace) && !file_.holds(tracked_.trace);
}

void FollowedFile::skip_to(const FilePosition& sent) {
  for (std::size_t i = 0; i < sent.ends.size(); ++i) {
    tracked_.ends.at(i) = std::max(tracked_.ends.at(i), sent.ends.at(i));
    source_->lines.skip(i, tracked_.ends.at(i));
  }
  if (sent.position <= tracked_.position) return;
  const auto tail = plain_tail(tracked_.name, sent, position_key_);
  if (tail && file_.tail_before(sent.position) != tail) {
    // The content has been replaced since, which the next read() reports.
    tracked_.trace = {.end = sent.position, .head = std::nullopt, .tail = *tail};
  }
  tracked_.position = sent.position;
  source_->record_begin = sent.position;
  source_->cutter = LineCutter(sent.position, {.raw = source_->input.raw});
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
