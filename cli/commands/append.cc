// `logctl append`: reads items from files or a pipe and appends them, one by one or as one batch
// with an expected offset.

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/append/append_report.h"
#include "cli/append/append_stream.h"
#include "cli/output/exit_code.h"
#include "cli/input/input_file.h"
#include "cli/input/multiline.h"
#include "cli/options.h"
#include "cli/input/record_lines.h"
#include "cli/output/terminal.h"
#include "cli/verbs.h"
#include "net/client/client.h"
#include "net/client/producer_batch.h"
#include "net/intake/item_reader.h"
#include "net/intake/record_input.h"
#include "net/intake/record_intake.h"
#include "net/reading/stream_choice.h"
#include "net/text/quantity_text.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "storage/format/record_batch.h"

namespace lignum::cli {

namespace {

std::size_t bytes_of(const Record& record) {
  std::size_t bytes = record.value.size() + (record.key ? record.key->size() : 0);
  for (const Field& field : record.fields) bytes += field.name.size() + field.value.size();
  return bytes;
}

// Reads the records of one batch. The batch is appended whole or not at all, so every error says
// that nothing is appended.
class BatchInput {
 public:
  BatchInput(const AppendOptions& options, const std::atomic<bool>& interrupted)
      : options_(options), interrupted_(interrupted), intake_(options.input, writer_name()) {}

  // Reads all records of a file. After an interruption they are incomplete.
  Result<void> read(const std::string& file) {
    InputFile input(file);
    input.stop_when(interrupted_);
    const auto opened = input.open();
    if (interrupted_.load()) return {};
    if (!opened) return located({.file = file}, opened.error());
    intake::ItemReader items(
        [&](char* buffer, std::size_t bytes) { return input.read(buffer, bytes); },
        {.format = options_.input.format,
         .strict = intake::is_strict(options_.input),
         .raw = options_.input.raw});
    JoinedItems joined(items, options_.rule);
    const auto place = [&](std::size_t item) {
      return InputPlace{.file = file, .item = item, .format = options_.input.format};
    };
    intake_.next_file();
    for (;;) {
      const auto next = joined.next();
      if (interrupted_.load()) return {};
      if (!next) return located(place(joined.next_number()), next.error());
      const auto& item = *next;
      if (!item) break;
      auto taken = intake_.take(*item);
      if (!taken) return located(place(joined.number()), taken.error());
      notes_.note(*taken, place(joined.number()));
      if (const auto added = add(std::move(taken->records)); !added) {
        return located(place(joined.number()), added.error());
      }
    }
    notes_.note(items.left_out(), place(0));
    return {};
  }

  [[nodiscard]] std::vector<Record> take() { return std::move(records_); }
  [[nodiscard]] std::size_t count() const { return records_.size(); }
  // Of the largest record.
  [[nodiscard]] std::size_t record_bytes() const { return record_bytes_; }
  [[nodiscard]] const InputNotes& notes() const { return notes_; }

 private:
  static std::unexpected<Error> located(const InputPlace& place, const Error& error) {
    return fail(error.code(),
                fmt::format("{}: {}; nothing is appended", place.describe(), error.message()));
  }

  Result<void> add(std::vector<Record> records) {
    for (Record& record : records) {
      const std::size_t bytes = bytes_of(record);
      bytes_ += bytes;
      record_bytes_ = std::max(record_bytes_, bytes);
      records_.push_back(std::move(record));
    }
    if (bytes_ <= kBatchBytesMax) return {};
    return fail(Errc::kTooLarge, fmt::format("the input is too large for one batch: {} bytes up to "
                                             "here, at most {} with --expect-offset",
                                             bytes_, kBatchBytesMax));
  }

  const AppendOptions& options_;
  const std::atomic<bool>& interrupted_;
  intake::RecordIntake intake_;
  InputNotes notes_;
  std::vector<Record> records_;
  // Without the overhead of the batch.
  std::size_t bytes_ = 0;
  std::size_t record_bytes_ = 0;
};

// Carries out `append --expect-offset`: appends the whole input as one batch, or nothing.
Outcome append_batch(Session& session, const AppendOptions& options, Offset expected) {
  TRY_ASSIGN(name, parse_shard_name(options.stream));
  if (!name.shard) {
    return fail(Errc::kInvalidArgument,
                "--expect-offset needs STREAM/SHARD: offsets count within a shard");
  }
  BatchInput input(options, session.interrupted);
  for (const std::string& file : options.files) TRY(input.read(file));
  // Ctrl-C also stops the program that writes into the pipe, so the input may be incomplete.
  if (session.interrupted.load()) {
    session.terminal.status("interrupted; nothing is appended");
    return ExitCode::kInterrupted;
  }
  const std::size_t count = input.count();
  if (count == 0) return fail(Errc::kInvalidArgument, "there is nothing to append");
  TRY(open_stream(session, options, name));
  const auto ack =
      session.client.append_expecting(name.stream, *name.shard, expected, input.take());
  if (!ack && ack.error().code() == Errc::kTooLarge) {
    // A record near its own limit may be what is too large: the client's words tell.
    const std::string why =
        input.record_bytes() > kRecordBytesMax / 2
            ? ack.error().message()
            : fmt::format("{} records do not fit in one batch of at most {} MiB", count,
                          kBatchBytesMax >> 20U);
    return fail(Errc::kTooLarge, why + "; nothing is appended");
  }
  if (!ack && ack.error().outcome_unknown()) {
    return fail(Errc::kUnknownOutcome,
                fmt::format("the batch may or may not be appended: {}. You can safely repeat the "
                            "command: it appends only if offset {} is still the next one",
                            ack.error().message(), expected.value()));
  }
  if (!ack) return fail(ack.error().code(), ack.error().message() + "; nothing is appended");
  if (options.json_acks) session.terminal.data(ack_json(name.stream, *ack, std::nullopt));
  session.terminal.status(fmt::format("{} appended to {} at offset {}", counted_records(count),
                                      options.stream, ack->offset.value()));
  for (const std::string& line : input.notes().lines()) session.terminal.status(line);
  return ExitCode::kOk;
}

// Records read ahead of their acknowledgement; the client's own bound is in bytes.
constexpr std::uint64_t kOutstandingMax = 100'000;
// Interval of checks for a signal while append waits for outcomes.
constexpr std::chrono::milliseconds kLookEvery{100};
// How long append waits for outcomes after a second signal.
constexpr std::chrono::seconds kLastPatience{2};

// Standard output, shared by the reader of the input (--tee) and the client's thread (-o json).
class Output {
 public:
  explicit Output(Terminal& terminal) : terminal_(terminal) {}
  void data(std::string_view text) EXCLUDES(mutex_) {
    const MutexLock lock(mutex_);
    terminal_.data(text);
  }
  void flush() EXCLUDES(mutex_) {
    const MutexLock lock(mutex_);
    terminal_.flush();
  }
  void status(std::string_view text) EXCLUDES(mutex_) {
    const MutexLock lock(mutex_);
    terminal_.status(text);
  }
  void progress(const std::string& text) EXCLUDES(mutex_) {
    const MutexLock lock(mutex_);
    terminal_.progress(text);
  }

 private:
  Mutex mutex_;
  Terminal& terminal_;
};

class Appender final : AppendListener {
 public:
  // `shards`: how many the stream has.
  Appender(Session& session, const AppendOptions& options, std::size_t shards)
      : session_(session),
        options_(options),
        report_{.options = options, .shards = shards, .unread = std::nullopt},
        output_(session.terminal),
        intake_(options.input, writer_name()) {
    if (options.from_pipe) {
      watch_ = std::make_unique<OutageWatch>(
          session.client, tally_, [this](const std::string& text) { output_.status(text); });
    }
  }

  // `file`: which of the options' files.
  std::optional<InputTrouble> append_file(std::size_t file) {
    InputFile input(options_.files.at(file));
    const auto opened = input.open();
    // A signal ends the wait for whoever writes a pipe.
    if (session_.interrupted.load()) return std::nullopt;
    if (!opened) return InputTrouble{.place = place(file, 0), .error = opened.error()};
    greet(input);
    input.stop_when(session_.interrupted);
    ReadAhead nothing_yet(input);
    return append_input(file, input, nothing_yet);
  }

  // `input` is open, and a part of it may have been read ahead.
  std::optional<InputTrouble> append_input(std::size_t file, InputFile& input, ReadAhead& ahead) {
    if (!options_.from_pipe) input.stop_at(&failure_);
    intake::ItemReader items(
        [&ahead](char* buffer, std::size_t bytes) { return ahead.read(buffer, bytes); },
        {.format = options_.input.format,
         .strict = intake::is_strict(options_.input),
         .raw = options_.input.raw});
    intake_.next_file();
    JoinedItems joined(items, options_.rule);
    input.report_silence(options_.rule.kind != JoinRule::Kind::kOff || options_.rule.containers);
    auto trouble = append_items(file, joined);
    notes_.note(items.left_out(), place(file, 0));
    return trouble;
  }

  // A record has failed for good, and the rest of the input is left unread.
  [[nodiscard]] bool stopped() const { return report_.unread.has_value(); }

  // Waits for every outcome. `left`: the files behind the one that is in trouble.
  Outcome finish(const std::optional<InputTrouble>& trouble, std::span<const std::string> left) {
    const std::optional<Error> late = await_outcomes();
    watch_.reset();
    AppendTally::Counts counts = tally_.counts();
    // All records may have been acknowledged in the last moment.
    if (late && counts.first_error) counts.first_error = late;
    say_summary(counts);
    if (counts.first_error) {
      // One unknown record makes the whole outcome unknown.
      const Errc code = counts.any_unknown ? Errc::kUnknownOutcome : counts.first_error->code();
      const std::string missing = report_.explain_missing(counts);
      if (!trouble) return fail(code, missing);
      return fail(
          counts.any_unknown ? code : trouble->error.code(),
          fmt::format("{}: {}; {}", trouble->place.describe(), trouble->error.message(), missing));
    }
    if (trouble) {
      return fail(trouble->error.code(), report_.explain(*trouble, counts.acknowledged, left));
    }
    return session_.interrupted.load() ? ExitCode::kInterrupted : ExitCode::kOk;
  }

 private:
  [[nodiscard]] InputPlace place(std::size_t file, std::size_t item) const {
    return {.file = options_.files.at(file), .item = item, .format = options_.input.format};
  }

  // Waits for all outcomes after the end of the input. With a pipe it gives up after the deadline,
  // and returns the reason.
  std::optional<Error> await_outcomes() {
    Client& client = session_.client;
    if (!options_.from_pipe) {
      client.flush();
      return std::nullopt;
    }
    const auto ended = std::chrono::steady_clock::now();
    while (!client.flush_for(kLookEvery)) {
      const std::chrono::milliseconds patience =
          session_.interrupted.load() ? kLastPatience : deadline_of(options_);
      std::optional<Error> trouble = client.append_trouble();
      // A halted group needs a repair, and no writer is waiting any more.
      const bool halted = trouble && trouble->code() == Errc::kHalted;
      if (!halted && std::chrono::steady_clock::now() - ended < patience) continue;
      client.close();
      if (trouble) return trouble;
      return Error(Errc::kTimeout, fmt::format("not acknowledged {} after the end of the input",
                                               human_duration(patience)));
    }
    return std::nullopt;
  }

  std::optional<InputTrouble> append_items(std::size_t file, JoinedItems& items) {
    while (!session_.interrupted.load() && !gives_up()) {
      const auto next = items.next();
      // After a signal an incomplete item looks like a complete one.
      if (session_.interrupted.load()) return std::nullopt;
      if (!next && next.error().code() == Errc::kCancelled) break;
      if (!next)
        return InputTrouble{.place = place(file, items.next_number()), .error = next.error()};
      const std::optional<intake::Item>& item = *next;
      if (!item) return std::nullopt;
      const auto sent = append_item(*item, file, items);
      if (!sent && sent.error().code() == Errc::kCancelled) return std::nullopt;
      if (!sent) return InputTrouble{.place = place(file, items.number()), .error = sent.error()};
    }
    if (gives_up()) report_.unread = {.file = file, .item = items.next_number()};
    return std::nullopt;
  }

  // kCancelled after an interruption.
  Result<void> append_item(const intake::Item& item, std::size_t file, const JoinedItems& items) {
    TRY_ASSIGN(taken, intake_.take(item));
    notes_.note(taken, place(file, items.number()));
    tell_progress();
    for (const Record& record : taken.records) {
      TRY(check_shard(record));
      TRY(send(record, file, items.number()));
    }
    if (options_.tee) copy(item, items);
    return {};
  }

  [[nodiscard]] Result<void> check_shard(const Record& record) const {
    if (!record.shard || record.shard->value() < report_.shards) return {};
    return fail(Errc::kNotFound,
                fmt::format("stream {} has no shard {}; --keep-shards needs a stream with as many "
                            "shards as the original",
                            options_.stream, record.shard->value()));
  }

  // A record of a file has failed, so nothing more is appended.
  [[nodiscard]] bool gives_up() { return !options_.from_pipe && tally_.broken(); }

  // Tells whoever types the input how it ends.
  void greet(const InputFile& input) {
    typed_ = input.is_terminal();
    // Through the lock: acks of the file before this one may still be on their way to the output.
    if (typed_) output_.status("appending what you type, line by line; Ctrl-D ends it");
  }

  // To standard output, at once where nothing follows yet.
  void copy(const intake::Item& item, const JoinedItems& items) {
    output_.data(item.text);
    if (!item.continues)
      output_.data(options_.input.format == intake::InputFormat::kNull ? std::string_view("\0", 1)
                                                                       : std::string_view("\n"));
    if (!items.buffered()) output_.flush();
  }

  void tell_progress() {
    constexpr std::chrono::milliseconds kEvery{200};
    // It would be written into what is being typed.
    if (typed_ || !session_.terminal.status_is_tty()) return;
    const auto now = std::chrono::steady_clock::now();
    if (now - told_ < kEvery) return;
    told_ = now;
    output_.progress(
        fmt::format("{} acknowledged", counted_records(tally_.progress().acknowledged)));
  }

  void say_summary(const AppendTally::Counts& counts) {
    std::string summary = counted_records(counts.acknowledged) + " appended to " + options_.stream;
    if (!counts.failed.empty()) summary += fmt::format(", {} failed", counts.failed.size());
    if (!counts.unknown.empty()) {
      summary += fmt::format(", {} unknown (they may or may not be there)", counts.unknown.size());
    }
    if (counts.forgotten > 0)
      summary += fmt::format(", {} more failed or unknown", counts.forgotten);
    session_.terminal.flush();
    session_.terminal.status(summary);
    for (const std::string& line : notes_.lines()) session_.terminal.status(line);
  }

  // kCancelled: a signal arrived before there was room for the record.
  Result<void> send(const Record& record, std::size_t file, std::size_t item) {
    const auto interrupted = [this] { return session_.interrupted.load(); };
    while (!tally_.wait_below(kOutstandingMax, kLookEvery)) {
      if (interrupted()) return fail(Errc::kCancelled, "interrupted");
    }
    const std::uint64_t tag = tally_.start(file, item);
    const std::vector<FieldView> fields = net::fields_of(record);
    const BorrowedRecord view = net::borrow(record, fields);
    auto queued = session_.client.append_view(options_.stream, view, *this, tag);
    while (!queued && queued.error().code() == Errc::kOverloaded) {
      // The client's buffer is full: it empties as batches are acknowledged.
      static_cast<void>(session_.client.flush_for(kLookEvery));
      if (interrupted()) queued = fail(Errc::kCancelled, "interrupted");
      if (!interrupted()) queued = session_.client.append_view(options_.stream, view, *this, tag);
    }
    if (queued) return {};
    const bool refused = queued.error().code() != Errc::kCancelled;
    if (refused && options_.from_pipe) {
      // Only this record is lost, not the rest of the pipe.
      static_cast<void>(tally_.finish({&tag, 1}, std::unexpected(queued.error())));
      return {};
    }
    tally_.withdraw(tag);
    return queued;
  }

  // On the client's thread.
  void on_appended(std::span<const std::uint64_t> tags, const Result<AppendAck>& first) override {
    if (first && options_.json_acks) {
      AppendAck ack = *first;
      for (const std::uint64_t tag : tags) {
        output_.data(ack_json(options_.stream, ack, tally_.item(tag).item));
        ack.offset = ack.offset + 1;
      }
    }
    // Before it is counted: nobody waits for more than the last outcome.
    if (!first) failure_.ring();
    const bool idle = tally_.finish(tags, first);
    // All records have an outcome, and the writer of the input may wait for these lines.
    if (idle && options_.json_acks) output_.flush();
  }

  Session& session_;
  const AppendOptions& options_;
  AppendReport report_;
  Output output_;
  intake::RecordIntake intake_;
  InputNotes notes_;
  std::chrono::steady_clock::time_point told_;
  // The input is a terminal.
  bool typed_ = false;
  AppendTally tally_;
  // An input that is idle would hold back the news.
  Alarm failure_;
  std::unique_ptr<OutageWatch> watch_;
};

// Appends the files from `next` on, and reports the outcome. `trouble`: of the file before.
Outcome append_files(const Session& session, const AppendOptions& options, Appender& appender,
                     std::size_t next, std::optional<InputTrouble> trouble) {
  while (next < options.files.size() && !trouble && !appender.stopped() &&
         !session.interrupted.load()) {
    trouble = appender.append_file(next++);
  }
  return appender.finish(trouble, std::span(options.files).subspan(next));
}

// Reads the first input while it waits for a node, so that the writer of the pipe need not wait.
Outcome append_pipe(Session& session, const AppendOptions& options, const ShardName& name) {
  const std::string& first = options.files.front();
  InputFile input(first);
  if (const auto opened = input.open(); !opened) {
    const InputTrouble trouble{.place = {.file = first}, .error = opened.error()};
    return fail(opened.error().code(), AppendReport{.options = options}.explain(
                                           trouble, 0, std::span(options.files).subspan(1)));
  }
  input.stop_when(session.interrupted);
  ReadAhead ahead(input);
  TRY_ASSIGN(shards, await_stream(session, options, name, ahead));
  Appender appender(session, options, shards);
  auto trouble = appender.append_input(0, input, ahead);
  return append_files(session, options, appender, 1, std::move(trouble));
}

}  // namespace

Outcome run_append(Session& session, const AppendOptions& options) {
  // Exit code 0 says that all records are on disk, whoever reads what is told of them.
  if (options.tee || options.json_acks) session.terminal.require_reader();
  if (options.expected_offset) {
    return append_batch(session, options, Offset(*options.expected_offset));
  }
  TRY_ASSIGN(name, parse_shard_name(options.stream));
  if (name.shard) {
    return fail(Errc::kInvalidArgument,
                fmt::format("'{}' names a shard, which is allowed only with --expect-offset; "
                            "otherwise the key (-k) chooses the shard",
                            options.stream));
  }
  if (options.from_pipe) return append_pipe(session, options, name);
  TRY_ASSIGN(shards, open_stream(session, options, name));
  Appender appender(session, options, shards);
  return append_files(session, options, appender, 0, std::nullopt);
}

}  // namespace lignum::cli
