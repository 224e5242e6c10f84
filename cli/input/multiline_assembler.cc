#include "cli/input/multiline_assembler.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "cli/input/multiline.h"
#include "net/ingest/item_reader.h"
#include "raft/base/error.h"
#include "storage/parse/container_log_parser.h"

namespace lignum::cli {

MultilineAssembler::MultilineAssembler(const JoinRule& rule)
    : joins_(rule.kind != JoinRule::Kind::kOff),
      containers_(rule.containers),
      objects_(rule.objects),
      outputs_{Output(rule), Output(rule), Output(rule)} {}

bool MultilineAssembler::empty() const {
  return ready_.empty() && complete_.empty() &&
         std::ranges::count(outputs_, kNoLine, &Output::open_from) == kOutputs;
}

bool MultilineAssembler::passes(std::string_view line) const {
  return !joins_ && empty() && !(containers_ && storage::read_container_line(line));
}

void MultilineAssembler::add(JoinedLines line, Clock::time_point now) {
  auto read = containers_ ? storage::read_container_line(line.text) : std::nullopt;
  Output& output = outputs_.at(!read ? 0 : read->prefix.from_stderr ? 2 : 1);
  output.last_line = now;
  read_to_ = line.end;
  if (line.end <= output.skipped_to) return;
  if (read) {
    line.text = std::move(read->text);
    line.container = std::move(read->prefix);
    add_part(output, std::move(line), read->is_cut);
  } else {
    output.joiner.add(std::move(line));
  }
  collect();
  while (held_bytes_ > kHeldBytesMax) {
    if (!end_oldest()) end({.parts = true});
  }
}

void MultilineAssembler::add_part(Output& output, JoinedLines part, bool is_cut) {
  if (output.parts) {
    output.parts->text += part.text;
    output.parts->end = part.end;
  } else {
    output.parts = std::move(part);
  }
  const bool is_full = output.parts->text.size() >= ingest::ItemReader::kItemBytesMax;
  if (!is_cut || is_full) end_parts(output);
}

void MultilineAssembler::end_parts(Output& output) {
  if (!output.parts) return;
  JoinedLines line = *std::move(output.parts);
  output.parts.reset();
  // A program that writes to a pseudo-terminal ends its lines with CR LF.
  if (line.text.ends_with('\r')) line.text.pop_back();
  const bool is_blank = line.text.find_first_not_of(" \t") == std::string_view::npos;
  if (!objects_ || !is_blank) output.joiner.add(std::move(line));
}

void MultilineAssembler::complete_idle_records(Clock::time_point now) {
  for (Output& output : outputs_) {
    const auto quiet = now - output.last_line;
    if (quiet >= kPartsEndAfter) end_parts(output);
    if (quiet >= kRecordEndsAfter) output.joiner.end();
  }
  collect();
}

void MultilineAssembler::end(Ending ending) {
  for (Output& output : outputs_) {
    if (ending.parts) {
      end_parts(output);
      output.skipped_to = 0;
    }
    output.joiner.end();
  }
  collect();
}

bool MultilineAssembler::end_oldest() {
  Output& output = *std::ranges::min_element(outputs_, {}, &Output::open_from);
  if (output.open_from() == kNoLine) return false;
  if (!output.joiner.held_from()) end_parts(output);
  output.joiner.end();
  collect();
  return true;
}

void MultilineAssembler::collect() {
  std::uint64_t open = kNoLine;
  const auto begin_of = [](const Record& record) { return record.lines.begin; };
  for (std::size_t i = 0; i < kOutputs; ++i) {
    Output& output = outputs_.at(i);
    while (auto lines = output.joiner.next()) {
      held_bytes_ += lines->text.size();
      const auto after = std::ranges::upper_bound(complete_, lines->begin, {}, begin_of);
      complete_.insert(after, {.lines = *std::move(lines), .output = i});
    }
    open = std::min(open, output.open_from());
    // No position may be reported before lines that only skip() accounts for.
    if (output.skipped_to > read_to_) open = 0;
  }
  release(open);
}

void MultilineAssembler::release(std::uint64_t open) {
  while (!complete_.empty()) {
    // Finds a run of overlapping records.
    std::size_t count = 0;
    std::uint64_t end = 0;
    do {
      end = std::max(end, complete_[count++].lines.end);
      if (end > open) return;
    } while (count < complete_.size() && complete_[count].lines.begin < end);
    const std::uint64_t begin = complete_.front().lines.begin;
    std::uint64_t next = std::min(open, read_to_);
    if (count < complete_.size()) next = std::min(next, complete_[count].lines.begin);
    for (; count > 0; --count) {
      Record& record = complete_.front();
      held_bytes_ -= record.lines.text.size();
      record.next = count == 1 ? next : begin;
      ready_.push_back(std::move(record));
      complete_.pop_front();
    }
  }
}

std::optional<MultilineAssembler::Record> MultilineAssembler::next() {
  if (ready_.empty()) return std::nullopt;
  Record record = std::move(ready_.front());
  ready_.pop_front();
  return record;
}

Result<std::optional<ingest::Item>> JoinedItems::next() {
  for (;;) {
    if (auto item = take()) return item;
    if (error_) {
      Error error = *std::move(error_);
      error_.reset();
      return std::unexpected(std::move(error));
    }
    TRY_ASSIGN(more, read());
    if (!more) return take();
  }
}

std::optional<ingest::Item> JoinedItems::take() {
  if (auto record = lines_.next()) {
    current_ = std::move(record->lines);
    number_ = current_.begin;
    next_number_ = record->next;
    return ingest::Item{
        .text = current_.text, .container = std::move(current_.container), .age = current_.age};
  }
  if (chunk_) next_number_ = (number_ = items_.number()) + 1;
  return std::exchange(chunk_, std::nullopt);
}

Result<bool> JoinedItems::read() {
  auto next = items_.next();
  if (!next && next.error().code() == Errc::kTimeout) {
    lines_.complete_idle_records(now_ += kSilence);
    return true;
  }
  // Reading was canceled. Buffered lines were never returned, so they count as unread.
  if (!next && next.error().code() == Errc::kCancelled) return std::unexpected(next.error());
  if (!next) {
    lines_.end({.parts = true});
    error_ = next.error();
    return true;
  }
  const std::optional<ingest::Item>& item = *next;
  if (!item) {
    lines_.end({.parts = true});
    return false;
  }
  if (item->continues || in_chunks_) {
    lines_.end({.parts = true});
    in_chunks_ = item->continues;
    chunk_ = item;
  } else if (lines_.passes(item->text)) {
    chunk_ = item;
  } else {
    const std::size_t number = items_.number();
    lines_.add({.text = std::string(item->text), .begin = number, .end = number + 1}, now_);
  }
  return true;
}

}  // namespace lignum::cli
