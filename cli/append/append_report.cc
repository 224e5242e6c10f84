#include "cli/append/append_report.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "cli/input/input_file.h"
#include "net/client/client.h"
#include "net/ingest/item_reader.h"
#include "net/ingest/record_builder.h"
#include "net/ingest/record_parser.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "storage/io/thread_name.h"
#include "storage/text/units.h"

namespace lignum::cli {

bool AppendStats::wait_below(std::uint64_t most, std::chrono::milliseconds timeout) {
  const MutexLock lock(mutex_);
  if (started_ - finished_ < most) return true;
  const auto until = std::chrono::steady_clock::now() + timeout;
  while (started_ - finished_ >= most) {
    if (!changed_.wait_until(mutex_, until)) return false;
  }
  return true;
}

AppendStats::Progress AppendStats::progress() {
  const MutexLock lock(mutex_);
  return {.acknowledged = counts_.acknowledged,
          .without_outcome = started_ - finished_,
          .first_error = counts_.first_error};
}

std::uint64_t AppendStats::start(std::size_t file, std::size_t item) {
  const MutexLock lock(mutex_);
  if (free_tags_.empty()) {
    free_tags_.push_back(items_.size());
    items_.emplace_back();
  }
  const std::uint64_t tag = free_tags_.back();
  free_tags_.pop_back();
  items_.at(tag) = {.number = started_++, .file = file, .item = item};
  return tag;
}

SentItem AppendStats::item(std::uint64_t tag) {
  const MutexLock lock(mutex_);
  return items_.at(tag);
}

void AppendStats::withdraw(std::uint64_t tag) {
  const MutexLock lock(mutex_);
  --started_;
  free_tags_.push_back(tag);
}

void AppendStats::finish(std::span<const std::uint64_t> tags, const Result<AppendAck>& outcome) {
  const MutexLock lock(mutex_);
  finished_ += tags.size();
  free_tags_.insert(free_tags_.end(), tags.begin(), tags.end());
  for (const std::uint64_t tag : tags) {
    const SentItem& sent = items_.at(tag);
    if (outcome) {
      ++counts_.acknowledged;
      last_acknowledged_ = std::max(last_acknowledged_, sent.number);
      continue;
    }
    const bool unknown = outcome.error().outcome_unknown();
    counts_.any_unknown = counts_.any_unknown || unknown;
    if (counts_.failed.size() + counts_.unknown.size() < kRememberedMax) {
      (unknown ? counts_.unknown : counts_.failed).push_back(sent);
    } else {
      ++counts_.forgotten;
    }
    if (!counts_.first_error) counts_.first_error = outcome.error();
  }
  changed_.notify_all();
}

AppendStats::Counts AppendStats::counts() {
  const MutexLock lock(mutex_);
  Counts counts = counts_;
  std::ranges::sort(counts.failed, {}, &SentItem::number);
  std::ranges::sort(counts.unknown, {}, &SentItem::number);
  counts.has_hole = counts.acknowledged > 0 && !counts.failed.empty() &&
                    counts.failed.front().number < last_acknowledged_;
  if (!counts.unknown.empty()) {
    const std::uint64_t last = std::max(last_acknowledged_, counts.unknown.back().number);
    counts.newest_unsure = last + 1 - counts.unknown.front().number;
  }
  return counts;
}

bool AppendStats::broken() {
  const MutexLock lock(mutex_);
  return counts_.first_error.has_value();
}

ItemList describe_items(const std::vector<SentItem>& items, const std::vector<std::string>& files,
                        ingest::InputFormat format) {
  constexpr std::size_t kRangesMax = 5;
  std::vector<std::string> ranges;
  std::size_t named = 0;
  while (named < items.size() && ranges.size() < kRangesMax) {
    const SentItem& first = items[named];
    std::size_t end = named + 1;
    while (end < items.size() && items[end].file == first.file &&
           items[end].number == items[end - 1].number + 1) {
      ++end;
    }
    ranges.push_back(describe_range(files.at(first.file), format, first.item, items[end - 1].item));
    named = end;
  }
  ItemList list{.text = fmt::format("{}", fmt::join(ranges, ", ")), .cut = named < items.size()};
  if (list.cut) list.text += fmt::format(" and {} more", items.size() - named);
  return list;
}

namespace {

std::string then_files(std::span<const std::string> left) {
  std::string text;
  for (const std::string& file : left) text += " " + shell_quote(file);
  return text.empty() ? text : ", then the files after it:" + text;
}

}  // namespace

std::string ack_json(std::string_view stream, const AppendAck& ack,
                     std::optional<std::size_t> line) {
  return fmt::format("{{\"stream\":\"{}\",\"shard\":{},\"offset\":{},{}\"append_time\":\"{}\"}}\n",
                     stream, ack.shard.value(), ack.offset.value(),
                     line ? fmt::format("\"line\":{},", *line) : "",
                     rfc3339(ack.append_time, Zone::kUtc));
}

std::string AppendReport::explain(const InputError& input_error, std::uint64_t appended,
                                  std::span<const std::string> left) const {
  const InputPosition& position = input_error.position;
  std::string text = fmt::format("{}: {}; ", position.describe(), input_error.error.message());
  text += appended == 0   ? "nothing was appended"
          : appended == 1 ? "the 1 record before it was appended"
                          : fmt::format("the {} records before it were appended", appended);
  if (position.item > 1) {
    text += fmt::format(". Correct it and {} (with the same flags)",
                        position.resume_hint(options.stream));
  } else if (std::error_code ignored; position.item == 0 && options.files.size() == 1 &&
                                      !std::filesystem::exists(position.file, ignored)) {
    text += fmt::format(
        ". Arguments after the stream are files. If you meant text: echo {} | logctl append {}",
        shell_quote(position.file), options.stream);
  } else {
    text += ". Correct it and append it again";
  }
  return text + then_files(left);
}

std::string AppendReport::explain_missing(const AppendStats::Counts& counts) const {
  CHECK(counts.first_error.has_value());
  const Error& why = *counts.first_error;
  const ingest::InputFormat format = options.input.format;
  const ItemList unknown = describe_items(counts.unknown, options.files, format);
  const ItemList failed = describe_items(counts.failed, options.files, format);
  std::vector<std::string> parts;
  if (!counts.unknown.empty()) parts.push_back(unknown.text + " may or may not be appended");
  if (!counts.failed.empty()) {
    parts.push_back(
        fmt::format("{} {} not appended", failed.text, counts.failed.size() == 1 ? "is" : "are"));
  }
  if (counts.forgotten > 0) {
    parts.push_back(fmt::format("the same holds for {} later records", counts.forgotten));
  }
  parts.push_back(why.message());
  if (unread) {
    const std::string& file = options.files.at(unread->file);
    const bool last = unread->file + 1 == options.files.size();
    parts.push_back(fmt::format("nothing was read from {} on{}",
                                describe_range(file, format, unread->item, unread->item),
                                last ? "" : ", or from the files after it"));
  }
  const std::string text = fmt::format("{}. ", fmt::join(parts, "; "));
  if (counts.unknown.empty() && !counts.has_hole)
    return text + advise_resume_from(counts.failed.front(), why);
  // The user cannot resend items that are not listed.
  if (unknown.cut || failed.cut || counts.forgotten > 0) return text + say_what_is_appended(counts);
  if (!counts.unknown.empty()) return text + advise_check_first(counts, unknown.text);
  // With several shards, one may have accepted later records while another failed.
  return text + fmt::format("Append {} again{}", counts.failed.size() == 1 ? "it" : "them",
                            unread ? ", and then what was not read" : "");
}

// `first` and all items after it are missing.
std::string AppendReport::advise_resume_from(const SentItem& first, const Error& why) const {
  // The same command keeps failing until an operator repairs the group.
  const bool halted = why.code() == Errc::kHalted;
  const InputPosition position{
      .file = options.files.at(first.file), .item = first.item, .format = options.input.format};
  const std::string hint = position.resume_hint(options.stream);
  const std::string rest = then_files(std::span(options.files).subspan(first.file + 1));
  if (why.code() == Errc::kInvalidArgument) {
    return fmt::format("Correct the input or the flags, and {}{}", hint, rest);
  }
  return fmt::format("{}, {} (with the same flags){}",
                     halted ? "Once the group accepts appends again" : "To continue", hint, rest);
}

std::string AppendReport::say_what_is_appended(const AppendStats::Counts& counts) const {
  const SentItem& first =
      counts.unknown.empty() || (!counts.failed.empty() &&
                                 counts.failed.front().number < counts.unknown.front().number)
          ? counts.failed.front()
          : counts.unknown.front();
  std::string text;
  if (first.number > 0) {
    text = fmt::format(
        "Everything before {} is appended; after it, ",
        describe_range(options.files.at(first.file), options.input.format, first.item, first.item));
  }
  text += "-o json lists the line of each record that is appended";
  if (counts.unknown.empty()) return text;
  return text + fmt::format(", and 'logctl tail -n {} {}' shows which of the others are there",
                            counts.newest_unsure, options.stream);
}

// `unknown` lists all items whose outcome is unknown.
std::string AppendReport::advise_check_first(const AppendStats::Counts& counts,
                                             std::string_view unknown) const {
  const bool one = counts.unknown.size() == 1;
  std::string text = fmt::format("Check with 'logctl tail -n {} {}' {} {} {} there, and append ",
                                 counts.newest_unsure, options.stream, one ? "whether" : "which of",
                                 unknown, one ? "is" : "are");
  // A shard has a prefix of the records of a file. With several shards, or a pipe, later records
  // may be there although earlier ones are missing.
  if (shards == 1 && !options.from_pipe)
    return text + "your input again from the first that is not";
  text += one ? "it if not" : "those that are not";
  if (!counts.failed.empty() || unread) text += ", then the rest that is named here";
  return text;
}

namespace {

constexpr std::chrono::milliseconds kWatchEvery{250};
// Shorter interruptions, such as a change of leader, are not reported.
constexpr std::chrono::seconds kReportedWaitMin{2};

}  // namespace

OutageMonitor::OutageMonitor(Client& client, AppendStats& stats, Notify tell)
    : client_(client),
      stats_(stats),
      notify_(std::move(tell)),
      quiet_since_(std::chrono::steady_clock::now()),
      thread_([this] { run(); }) {}

OutageMonitor::~OutageMonitor() {
  {
    const MutexLock lock(mutex_);
    stopped_ = true;
  }
  changed_.notify_all();
  thread_.join();
}

void OutageMonitor::run() {
  set_thread_name("outage-monitor");
  for (;;) {
    const auto now = std::chrono::steady_clock::now();
    look(now);
    const MutexLock lock(mutex_);
    while (!stopped_ && changed_.wait_until(mutex_, now + kWatchEvery)) {
    }
    if (stopped_) return;
  }
}

void OutageMonitor::look(std::chrono::steady_clock::time_point now) {
  const AppendStats::Progress progress = stats_.progress();
  if (progress.first_error && !std::exchange(gave_up_, true)) {
    notify_(
        fmt::format("a record could not be appended: {}; append continues, and lists the missing "
                    "records on exit",
                    progress.first_error->message()));
  }
  const bool advances = progress.acknowledged != acknowledged_;
  if (advances && std::exchange(waiting_, false)) notify_("appending resumed");
  if (advances || progress.without_outcome == 0) {
    acknowledged_ = progress.acknowledged;
    quiet_since_ = now;
    return;
  }
  if (waiting_ || now - quiet_since_ < kReportedWaitMin) return;
  if (const auto append_error = client_.append_error()) {
    waiting_ = true;
    notify_(fmt::format("append is waiting: {}", append_error->message()));
  }
}

void InputNotes::Kind::add(const InputPosition& position, std::string_view reason) {
  if (count > 0 && position.item == last.item && position.file == last.file) return;
  if (count == 0) {
    first = position;
    why = reason;
  }
  last = position;
  ++count;
}

std::string InputNotes::Kind::text(std::string_view what) const {
  const std::string_view noun = first.format == ingest::InputFormat::kNull ? "item" : "line";
  return fmt::format("{} {}{} {}; first: {}{}{}", count, noun, count == 1 ? "" : "s", what,
                     describe_range(first.file, first.format, first.item, first.item),
                     why.empty() ? "" : ": ", why);
}

void InputNotes::note(const ingest::RecordBuilder::Taken& taken, const InputPosition& position) {
  if (taken.unparsed) unparsed_.add(position, taken.unparsed->message());
  if (taken.warning) odd_.add(position, taken.warning->message());
  if (taken.unknown_level_scale) unscaled_.add(position, taken.unknown_level_scale->message());
  if (taken.invalid_utf8) {
    other_text_.add(
        position, "searches do not match words with such characters; convert the input with iconv");
  }
  if (taken.cut) {
    cut_.add(position, "");
    part_count_ += taken.records.size();
  }
}

void InputNotes::note(const ingest::ItemReader::SkippedInput& left_out, const InputPosition& file) {
  if (left_out.nul_bytes == 0) return;
  left_out_.add({.file = file.file, .item = left_out.first_item, .format = file.format}, "");
  nul_bytes_ += left_out.nul_bytes;
}

std::vector<std::string> InputNotes::lines() const {
  std::vector<std::string> lines;
  if (unparsed_.count > 0) {
    lines.push_back(unparsed_.text(
        fmt::format("stored as text, with the reason in {}", ingest::kParseErrorField)));
  }
  if (odd_.count > 0)
    lines.push_back(odd_.text("with an unknown level or time, stored as a field"));
  if (unscaled_.count > 0) {
    lines.push_back(
        unscaled_.text("with a numeric level from an unknown logger, stored as a field"));
  }
  if (other_text_.count > 0) {
    lines.push_back(other_text_.text("with text that is not UTF-8, stored unchanged"));
  }
  if (cut_.count > 0) {
    lines.push_back(
        cut_.text(fmt::format("over the record limit, stored in {} parts", part_count_)));
  }
  if (nul_bytes_ > 0) {
    const InputPosition& first = left_out_.first;
    lines.push_back(fmt::format("{} NUL bytes skipped; first: {}", nul_bytes_,
                                describe_range(first.file, first.format, first.item, first.item)));
  }
  return lines;
}

}  // namespace lignum::cli
