// `logctl append`: appends lines, items or JSON objects to a stream.

#include "cli/commands/append.h"

#include <fmt/format.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <array>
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

#include "cli/append/append_options.h"
#include "cli/append/append_report.h"
#include "cli/append/destination_stream.h"
#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/config/flag_value.h"
#include "cli/config/session.h"
#include "cli/input/input_file.h"
#include "cli/input/multiline.h"
#include "cli/input/multiline_assembler.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/client.h"
#include "net/client/producer/producer_batch.h"
#include "net/client/tail/stream_selector.h"
#include "net/ingest/item_reader.h"
#include "net/ingest/record_builder.h"
#include "net/ingest/record_parser.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/compression.h"
#include "storage/format/level.h"
#include "storage/format/record_batch.h"
#include "storage/parse/level_parser.h"
#include "storage/query/mask.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

constexpr const char* kAppendHelp = R"(
Examples:
  service | logctl append app --json             # a service that logs to its standard output
  echo 'disk is hot' | logctl append app -l warn -F host=web1
  logctl append app --json < events.ndjson       # members become fields
  logctl append other --records < app.ndjson     # the output of 'logctl read app -o json'
  service | logctl append app --mask 'password=(\S+)'   # stores password=***
  echo '<13>backup done' | logctl append app --syslog
  logctl append app/0 --expect-offset 42 event   # only if 42 is the next offset
  journalctl -o json | logctl append journal --json

The level and timestamp formats of common loggers and servers are recognized in JSON and at the
start of text lines, which are stored unchanged. A numeric level is used only if the record
identifies its logger, or with --level-scale. A timestamp without a time zone is local time.
Invalid lines: a line that cannot be parsed is stored as text, with the reason in the field
parse_error. A record over 1 MiB is split into parts with the fields partial_id, partial_ordinal
and partial_last. With --strict, append stops at such a line and shows how to resume.
Input from a file: append stops after the first record that fails and lists the missing lines. If
no node is reachable at startup, it exits immediately with status 5.
Input from a pipe: append waits for a node as long as the pipe is open. If a record is not stored
within --deadline, append continues with the next one and lists the missing records on exit.
After the first Ctrl-C, it still reads to the end of the input.)";

}  // namespace

void JoinArguments::declare(CLI::App& command, const std::string& usual) {
  command.add_option("--multiline", multiline,
                     "auto: join stack traces and indented lines to the preceding line; off: one "
                     "record per line [" +
                         usual + "]");
  command.add_option("--record-starts", record_starts,
                     "A record starts at each line that matches this RE2 pattern: '^\\d{4}-'");
}

Result<JoinRule> resolve(const JoinArguments& arguments, JoinRule::Kind usual,
                         ingest::InputFormat format) {
  const std::string& multiline = arguments.multiline;
  if (!multiline.empty() && multiline != "auto" && multiline != "off") {
    return fail(Errc::kInvalidArgument,
                fmt::format("--multiline takes auto or off, not '{}'; for a pattern, use "
                            "--record-starts",
                            multiline));
  }
  if (arguments.record_starts && !multiline.empty()) {
    return fail(Errc::kInvalidArgument, "--multiline and --record-starts cannot be used together");
  }
  JoinRule rule{.kind = usual, .objects = format == ingest::InputFormat::kJson};
  if (!multiline.empty()) {
    rule.kind = multiline == "auto" ? JoinRule::Kind::kAuto : JoinRule::Kind::kOff;
  }
  if (arguments.record_starts) {
    TRY_ASSIGN(pattern,
               flag_value("--record-starts", compile_record_start(*arguments.record_starts)));
    rule.kind = JoinRule::Kind::kPattern;
    rule.record_starts = std::move(pattern);
  }
  const bool has_lines =
      format == ingest::InputFormat::kLines || format == ingest::InputFormat::kJson;
  if (rule.kind != JoinRule::Kind::kOff && !has_lines) {
    return fail(Errc::kInvalidArgument,
                "--multiline and --record-starts cannot be used with --null or --records");
  }
  return rule;
}

namespace {

Result<void> append_tuning(const AppendArguments& arguments, AppendOptions& options) {
  if (arguments.batch_size) {
    TRY_ASSIGN(bytes, flag_value("--batch-size", parse_size(*arguments.batch_size)));
    // Leaves space for one more record of maximum size.
    constexpr std::size_t kMost = kBatchBytesMax - kRecordBytesMax;
    if (bytes < 1 || bytes > kMost) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("--batch-size: '{}' is out of range (1 byte to {})",
                              *arguments.batch_size, human_bytes(kMost)));
    }
    options.batch_bytes = bytes;
  }
  if (arguments.linger) {
    // Unlike other timeouts, linger may be zero, which is its default.
    const bool none = parse_duration(*arguments.linger) == Duration::zero();
    if (!none) TRY(flag_value("--linger", parse_wait(*arguments.linger)));
    TRY_ASSIGN(linger, parse_duration(*arguments.linger));
    options.linger = linger;
  }
  if (arguments.deadline) {
    TRY_ASSIGN(deadline, flag_value("--deadline", parse_wait(*arguments.deadline)));
    options.deadline = deadline;
  }
  if (arguments.expect_offset) {
    TRY_ASSIGN(offset, flag_value("--expect-offset", parse_whole_number(*arguments.expect_offset)));
    options.expected_offset = offset;
  }
  return {};
}

Result<ingest::InputFormat> input_format(const AppendArguments& arguments) {
  const bool objects = arguments.json || arguments.records;
  if ((arguments.null && objects) || (arguments.json && arguments.records)) {
    return fail(Errc::kInvalidArgument, "--null, --json and --records cannot be used together");
  }
  if (arguments.options.input.syslog && objects) {
    return fail(Errc::kInvalidArgument, "--syslog cannot be used together with JSON");
  }
  if (arguments.records) return ingest::InputFormat::kRecords;
  if (arguments.json) return ingest::InputFormat::kJson;
  return arguments.null ? ingest::InputFormat::kNull : ingest::InputFormat::kLines;
}

// Parses a level name or a syslog number, as for -p.
Result<Level> parse_level(const std::string& text) {
  if (const auto level = level_from_name(text)) return *level;
  if (text.size() == 1 && text[0] >= '0' && text[0] <= '7') {
    return level_from_syslog(static_cast<std::uint8_t>(text[0] - '0'));
  }
  return fail(Errc::kInvalidArgument,
              fmt::format("'{}' is not a level; use trace, debug, info, notice, warn, error, "
                          "critical, alert, fatal or a syslog number from 0 to 7",
                          text));
}

// Sets the JSON members that supply the key, level, time and message. Requires --json.
Result<void> name_members(const AppendArguments& arguments, ingest::InputOptions& input) {
  const std::array<std::pair<std::string_view, const std::optional<std::string>*>, 4> flags = {
      {{"--key-field", &arguments.key_field},
       {"--level-field", &arguments.level_field},
       {"--time-field", &arguments.time_field},
       {"--message-field", &arguments.message_field}}};
  for (const auto& [flag, member] : flags) {
    if (*member && !arguments.json) {
      return fail(Errc::kInvalidArgument, fmt::format("{} needs --json", flag));
    }
  }
  input.key_field = arguments.key_field;
  input.level_field = arguments.level_field;
  input.time_field = arguments.time_field;
  input.message_field = arguments.message_field;
  return {};
}

// Validates --raw and --level-scale, and sets the scale of numeric levels.
Result<void> name_levels(const AppendArguments& arguments, ingest::InputOptions& input) {
  if (input.raw && (arguments.json || arguments.records || input.syslog || arguments.level_scale)) {
    return fail(Errc::kInvalidArgument,
                "--raw cannot be used together with --json, --records, --syslog or --level-scale");
  }
  if (!arguments.level_scale) return {};
  if (arguments.records) {
    return fail(Errc::kInvalidArgument, "--level-scale and --records cannot be used together");
  }
  input.scale = storage::scale_from_name(*arguments.level_scale);
  if (input.scale) return {};
  return fail(Errc::kInvalidArgument, fmt::format("--level-scale: '{}' is unknown; use {}",
                                                  *arguments.level_scale, storage::kScaleNames));
}

Result<void> check_keep_shards(const AppendArguments& arguments) {
  if (!arguments.options.input.keep_shards) return {};
  if (!arguments.records) return fail(Errc::kInvalidArgument, "--keep-shards needs --records");
  if (arguments.expect_offset) {
    return fail(Errc::kInvalidArgument,
                "--keep-shards and --expect-offset cannot be used together");
  }
  if (!arguments.options.create) return {};
  return fail(Errc::kInvalidArgument,
              "--keep-shards and --create cannot be used together; create the stream with the "
              "original's number of shards first");
}

// Checks that the key and fields added to every record leave space for its value.
Result<void> check_common_fields(const ingest::InputOptions& input) {
  constexpr std::size_t kCommonBytesMax = kRecordBytesMax / 4;
  constexpr std::size_t kFieldsMax = kRecordHeadersMax / 2;
  std::size_t bytes = input.key ? input.key->size() : 0;
  for (const Field& field : input.fields) bytes += field.name.size() + field.value.size();
  if (bytes <= kCommonBytesMax && input.fields.size() <= kFieldsMax) return {};
  return fail(Errc::kTooLarge, fmt::format("-k and -F: at most {} and {} fields on every record",
                                           human_bytes(kCommonBytesMax), kFieldsMax));
}

}  // namespace

void AppendArguments::declare(CLI::App& app) {
  CLI::App* command =
      app.add_subcommand("append", "Append lines, items or JSON objects to a stream");
  command->add_option("STREAM", options.stream, "The stream (STREAM/SHARD with --expect-offset)")
      ->required();
  command->add_option("FILE", options.files, "Files; '-' or none: standard input");
  declare_flags(command);
  join.declare(*command, "off");
  command->footer(kAppendHelp);
}

void AppendArguments::declare_flags(CLI::App* command) {
  command->add_flag("-0,--null", null, "Items are terminated by NUL instead of newline");
  command->add_flag("--json", json,
                    "Each line is a JSON object: message, level and time are "
                    "taken from it, other members become fields");
  command->add_flag("--records", records, "Each line is a record as printed by 'read -o json'");
  command->add_flag("--keep-shards", options.input.keep_shards,
                    "With --records: append each record to the shard that it was read from");
  command->add_flag("--strict", options.input.strict,
                    "Stop at the first line that cannot be parsed or is over 1 MiB");
  command->add_flag("--syslog", options.input.syslog, "Lines begin with a syslog <PRI>");
  command->add_option("-k,--key", key,
                      "Key of the records; records with the same key keep their order");
  command->add_option("--key-field", key_field, "With --json: the member with the key");
  command->add_option("-l,--level", level,
                      "Level of records that have none: a name or a syslog number");
  command
      ->add_option("-F,--field", fields,
                   "Add the field name=value to every record; may be repeated")
      ->expected(1)
      ->take_all()
      ->allow_extra_args(false);
  command
      ->add_option("--mask", masks,
                   "Replace the groups of this RE2 pattern, or else its match, with *** before "
                   "sending: 'password=(\\S+)'; may be repeated")
      ->expected(1)
      ->take_all()
      ->allow_extra_args(false);
  command->add_flag(
      "--raw", options.input.raw,
      "Store lines verbatim: do not detect levels, timestamps or container log formats");
  command->add_option("--level-scale", level_scale,
                      "Scale of numeric levels: pino, python, syslog or otel [auto-detected]");
  command->add_option("--level-field", level_field,
                      "With --json: the member with the level [auto-detected]");
  command->add_option("--time-field", time_field,
                      "With --json: the member with the time [auto-detected]");
  command->add_option("--message-field", message_field,
                      "With --json: the member with the message [auto-detected]");
  command->add_option("--expect-offset", expect_offset,
                      "Append the input as one batch, only if this is the shard's next offset");
  command->add_option("-z,--compress", options.compression, "none, gzip, snappy, lz4 or zstd");
  command->add_option("--batch-size", batch_size, "Maximum batch size, up to 7MiB [256KiB]");
  command->add_option("--linger", linger, "Wait this long for a batch to fill [0s]");
  command->add_option("--deadline", deadline,
                      "Fail a record that is not stored within this time [30s; pipe: no limit]");
  command->add_flag("--create", options.create, "Create the stream if it does not exist");
  command->add_flag("--tee", options.tee, "Copy the appended items to standard output");
  command->add_option("-o,--output", output, "json: print an acknowledgement for each record");
}

Result<AppendOptions> resolve(const AppendArguments& arguments, JoinRule::Kind usual) {
  AppendOptions options = arguments.options;
  TRY_ASSIGN(format, input_format(arguments));
  options.input.format = format;
  TRY_ASSIGN(rule, resolve(arguments.join, usual, format));
  options.rule = std::move(rule);
  const bool has_lines =
      format == ingest::InputFormat::kLines || format == ingest::InputFormat::kJson;
  options.rule.containers = has_lines && !options.input.raw;
  if (arguments.expect_offset && options.tee) {
    return fail(Errc::kInvalidArgument, "--expect-offset and --tee cannot be used together");
  }
  if (options.files.empty()) options.files = {"-"};
  if (!arguments.key.empty()) options.input.key = arguments.key;
  TRY(check_keep_shards(arguments));
  TRY(name_members(arguments, options.input));
  TRY(name_levels(arguments, options.input));
  if (!arguments.masks.empty()) {
    TRY_ASSIGN(mask, flag_value("--mask", query::Mask::compile(arguments.masks)));
    options.input.mask = std::move(mask);
  }
  if (!arguments.level.empty()) {
    TRY_ASSIGN(level, flag_value("-l", parse_level(arguments.level)));
    options.input.level = level;
  }
  for (const std::string& field : arguments.fields) {
    const std::size_t equals = field.find('=');
    if (equals == std::string::npos || equals == 0) {
      return fail(Errc::kInvalidArgument, fmt::format("-F takes name=value, not '{}'", field));
    }
    if (field.substr(0, equals) == kLevelHeader) {
      return fail(Errc::kInvalidArgument, "the field 'level' is reserved; use -l");
    }
    options.input.fields.push_back(
        {.name = field.substr(0, equals), .value = field.substr(equals + 1)});
  }
  TRY(check_common_fields(options.input));
  if (!codec_from_name(options.compression)) {
    return fail(Errc::kInvalidArgument,
                fmt::format("'{}' is not a codec; use none, gzip, snappy, lz4 or zstd",
                            options.compression));
  }
  TRY(append_tuning(arguments, options));
  if (!arguments.output.empty() && arguments.output != "json") {
    return fail(Errc::kInvalidArgument, "append -o takes only json");
  }
  options.json_acks = arguments.output == "json";
  return options;
}

namespace {

std::size_t bytes_of(const Record& record) {
  std::size_t bytes = record.value.size() + (record.key ? record.key->size() : 0);
  for (const Field& field : record.fields) bytes += field.name.size() + field.value.size();
  return bytes;
}

// Reads the records of one batch. The batch is appended atomically, so every error states that
// nothing was appended.
class BatchInput {
 public:
  BatchInput(const AppendOptions& options, const std::atomic<bool>& interrupted)
      : options_(options),
        interrupted_(interrupted),
        record_builder_(options.input, writer_name()) {}

  // Reads all records of a file. After an interruption they are incomplete.
  Result<void> read(const std::string& file) {
    InputFile input(file);
    input.stop_when(interrupted_);
    const auto opened = input.open();
    if (interrupted_.load()) return {};
    if (!opened) return located({.file = file}, opened.error());
    ingest::ItemReader items(
        [&](char* buffer, std::size_t bytes) { return input.read(buffer, bytes); },
        {.format = options_.input.format,
         .strict = ingest::is_strict(options_.input),
         .raw = options_.input.raw});
    JoinedItems joined(items, options_.rule);
    const auto position = [&](std::size_t item) {
      return InputPosition{.file = file, .item = item, .format = options_.input.format};
    };
    record_builder_.next_file();
    for (;;) {
      const auto next = joined.next();
      if (interrupted_.load()) return {};
      if (!next) return located(position(joined.next_number()), next.error());
      const auto& item = *next;
      if (!item) break;
      auto taken = record_builder_.take(*item);
      if (!taken) return located(position(joined.number()), taken.error());
      notes_.note(*taken, position(joined.number()));
      if (const auto added = add(std::move(taken->records)); !added) {
        return located(position(joined.number()), added.error());
      }
    }
    notes_.note(items.left_out(), position(0));
    return {};
  }

  [[nodiscard]] std::vector<Record> take() { return std::move(records_); }
  [[nodiscard]] std::size_t count() const { return records_.size(); }
  // Returns the size of the largest record.
  [[nodiscard]] std::size_t record_bytes() const { return record_bytes_; }
  [[nodiscard]] const InputNotes& notes() const { return notes_; }

 private:
  static std::unexpected<Error> located(const InputPosition& position, const Error& error) {
    return fail(error.code(),
                fmt::format("{}: {}; nothing was appended", position.describe(), error.message()));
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
  ingest::RecordBuilder record_builder_;
  InputNotes notes_;
  std::vector<Record> records_;
  // Excludes the batch overhead.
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
    session.terminal.status("interrupted; nothing was appended");
    return ExitCode::kInterrupted;
  }
  const std::size_t count = input.count();
  if (count == 0) return fail(Errc::kInvalidArgument, "there is nothing to append");
  TRY(open_stream(session, options, name));
  const auto ack =
      session.client.append_expecting(name.stream, *name.shard, expected, input.take());
  if (!ack && ack.error().code() == Errc::kTooLarge) {
    // A single record may exceed its own limit. In that case the client's message is more precise.
    const std::string why =
        input.record_bytes() > kRecordBytesMax / 2
            ? ack.error().message()
            : fmt::format("{} records do not fit in one batch of at most {} MiB", count,
                          kBatchBytesMax >> 20U);
    return fail(Errc::kTooLarge, why + "; nothing was appended");
  }
  if (!ack && ack.error().outcome_unknown()) {
    return fail(
        Errc::kUnknownOutcome,
        fmt::format("the batch may or may not have been appended: {}. You can safely repeat the "
                    "command: it appends only if offset {} is still the next one",
                    ack.error().message(), expected.value()));
  }
  if (!ack) return fail(ack.error().code(), ack.error().message() + "; nothing was appended");
  if (options.json_acks) session.terminal.data(ack_json(name.stream, *ack, std::nullopt));
  session.terminal.status(fmt::format("{} appended to {} at offset {}", with_count(count, "record"),
                                      options.stream, ack->offset.value()));
  for (const std::string& line : input.notes().lines()) session.terminal.status(line);
  return ExitCode::kOk;
}

// The maximum number of unacknowledged records. The client has its own limit in bytes.
constexpr std::uint64_t kOutstandingMax = 100'000;
// Interval of checks for a signal while append waits for outcomes.
constexpr std::chrono::milliseconds kInputPollInterval{100};
// How long append waits for outcomes after a second signal.
constexpr std::chrono::seconds kFinalFlushTimeout{2};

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
  // `shards` is the number of shards in the stream.
  Appender(Session& session, const AppendOptions& options, std::size_t shards)
      : session_(session),
        options_(options),
        report_{.options = options, .shards = shards, .unread = std::nullopt},
        output_(session.terminal),
        record_builder_(options.input, writer_name()),
        tee_masker_(options.input) {
    if (options.from_pipe) {
      watch_ = std::make_unique<OutageMonitor>(
          session.client, stats_, [this](const std::string& text) { output_.status(text); });
    }
  }

  // `file` is an index into the files of the options.
  std::optional<InputError> append_file(std::size_t file) {
    InputFile input(options_.files.at(file));
    const auto opened = input.open();
    // A signal interrupts the wait for the writer of a pipe.
    if (session_.interrupted.load()) return std::nullopt;
    if (!opened) return InputError{.position = position(file, 0), .error = opened.error()};
    explain_typed_input(input);
    input.stop_when(session_.interrupted);
    ReadAhead nothing_yet(input);
    return append_input(file, input, nothing_yet);
  }

  // `input` is open, and a part of it may have been read ahead.
  std::optional<InputError> append_input(std::size_t file, InputFile& input, ReadAhead& ahead) {
    if (!options_.from_pipe) input.stop_at(&failure_);
    ingest::ItemReader items(
        [&ahead](char* buffer, std::size_t bytes) { return ahead.read(buffer, bytes); },
        {.format = options_.input.format,
         .strict = ingest::is_strict(options_.input),
         .raw = options_.input.raw});
    record_builder_.next_file();
    JoinedItems joined(items, options_.rule);
    input.report_silence(options_.rule.kind != JoinRule::Kind::kOff || options_.rule.containers);
    auto input_error = append_items(file, joined);
    notes_.note(items.left_out(), position(file, 0));
    return input_error;
  }

  // Returns true if a record failed permanently and the rest of the input was left unread.
  [[nodiscard]] bool stopped() const { return report_.unread.has_value(); }

  // Waits for all outcomes. `left` lists the files after the one that failed.
  Outcome finish(const std::optional<InputError>& input_error, std::span<const std::string> left) {
    const std::optional<Error> late = await_outcomes();
    watch_.reset();
    AppendStats::Counts counts = stats_.counts();
    // All records may have been acknowledged in the last moment.
    if (late && counts.first_error) counts.first_error = late;
    say_summary(counts);
    if (counts.first_error) {
      // One unknown record makes the whole outcome unknown.
      const Errc code = counts.any_unknown ? Errc::kUnknownOutcome : counts.first_error->code();
      const std::string missing = report_.explain_missing(counts);
      if (!input_error) return fail(code, missing);
      return fail(counts.any_unknown ? code : input_error->error.code(),
                  fmt::format("{}: {}; {}", input_error->position.describe(),
                              input_error->error.message(), missing));
    }
    if (input_error) {
      return fail(input_error->error.code(),
                  report_.explain(*input_error, counts.acknowledged, left));
    }
    return session_.interrupted.load() ? ExitCode::kInterrupted : ExitCode::kOk;
  }

 private:
  [[nodiscard]] InputPosition position(std::size_t file, std::size_t item) const {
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
    while (!client.flush_for(kInputPollInterval)) {
      const std::chrono::milliseconds timeout =
          session_.interrupted.load() ? kFinalFlushTimeout : deadline_of(options_);
      std::optional<Error> append_error = client.append_error();
      // A halted group needs a repair, and the writer of the pipe has finished, so stop waiting.
      const bool halted = append_error && append_error->code() == Errc::kHalted;
      if (!halted && std::chrono::steady_clock::now() - ended < timeout) continue;
      client.close();
      if (append_error) return append_error;
      return Error(Errc::kTimeout, fmt::format("not acknowledged {} after the end of the input",
                                               human_duration(timeout)));
    }
    return std::nullopt;
  }

  std::optional<InputError> append_items(std::size_t file, JoinedItems& items) {
    while (!session_.interrupted.load() && !gives_up()) {
      const auto next = items.next();
      // After a signal an incomplete item looks like a complete one.
      if (session_.interrupted.load()) return std::nullopt;
      if (!next && next.error().code() == Errc::kCancelled) break;
      if (!next)
        return InputError{.position = position(file, items.next_number()), .error = next.error()};
      const std::optional<ingest::Item>& item = *next;
      if (!item) return std::nullopt;
      const auto sent = append_item(*item, file, items);
      if (!sent && sent.error().code() == Errc::kCancelled) return std::nullopt;
      if (!sent)
        return InputError{.position = position(file, items.number()), .error = sent.error()};
    }
    if (gives_up()) report_.unread = {.file = file, .item = items.next_number()};
    return std::nullopt;
  }

  // Returns kCancelled after an interruption.
  Result<void> append_item(const ingest::Item& item, std::size_t file, const JoinedItems& items) {
    TRY_ASSIGN(taken, record_builder_.take(item));
    notes_.note(taken, position(file, items.number()));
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

  // Returns true if a record from a file has failed, after which nothing more is appended.
  [[nodiscard]] bool gives_up() { return !options_.from_pipe && stats_.broken(); }

  // If the input is a terminal, explains how to end it.
  void explain_typed_input(const InputFile& input) {
    typed_ = input.is_terminal();
    // Takes the lock, because acknowledgements of the previous file may still be printed.
    if (typed_) output_.status("appending each line that you type; press Ctrl-D to finish");
  }

  // Copies an item to standard output, and flushes if no more input is buffered.
  void copy(const ingest::Item& item, const JoinedItems& items) {
    output_.data(tee_masker_.text_of(item));
    if (!item.continues)
      output_.data(options_.input.format == ingest::InputFormat::kNull ? std::string_view("\0", 1)
                                                                       : std::string_view("\n"));
    if (!items.buffered()) output_.flush();
  }

  void tell_progress() {
    constexpr std::chrono::milliseconds kEvery{200};
    // The progress line would overwrite what the user is typing.
    if (typed_ || !session_.terminal.status_is_tty()) return;
    const auto now = std::chrono::steady_clock::now();
    if (now - told_ < kEvery) return;
    told_ = now;
    output_.progress(
        fmt::format("{} acknowledged", with_count(stats_.progress().acknowledged, "record")));
  }

  void say_summary(const AppendStats::Counts& counts) {
    std::string summary =
        with_count(counts.acknowledged, "record") + " appended to " + options_.stream;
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

  // Returns kCancelled if a signal arrives before there is buffer space for the record.
  Result<void> send(const Record& record, std::size_t file, std::size_t item) {
    const auto interrupted = [this] { return session_.interrupted.load(); };
    while (!stats_.wait_below(kOutstandingMax, kInputPollInterval)) {
      if (interrupted()) return fail(Errc::kCancelled, "interrupted");
    }
    const std::uint64_t tag = stats_.start(file, item);
    const std::vector<FieldView> fields = net::fields_of(record);
    const BorrowedRecord view = net::borrow(record, fields);
    auto queued = session_.client.append_view(options_.stream, view, *this, tag);
    while (!queued && queued.error().code() == Errc::kOverloaded) {
      // The client's buffer is full: it empties as batches are acknowledged.
      static_cast<void>(session_.client.flush_for(kInputPollInterval));
      if (interrupted()) queued = fail(Errc::kCancelled, "interrupted");
      if (!interrupted()) queued = session_.client.append_view(options_.stream, view, *this, tag);
    }
    if (queued) return {};
    const bool refused = queued.error().code() != Errc::kCancelled;
    if (refused && options_.from_pipe) {
      // Only this record is lost, not the rest of the pipe.
      stats_.finish({&tag, 1}, std::unexpected(queued.error()));
      return {};
    }
    stats_.withdraw(tag);
    return queued;
  }

  // Runs on the client's thread.
  void on_appended(std::span<const std::uint64_t> tags, const Result<AppendAck>& first) override {
    if (first && options_.json_acks) {
      AppendAck ack = *first;
      for (const std::uint64_t tag : tags) {
        output_.data(ack_json(options_.stream, ack, stats_.item(tag).item));
        ack.offset = ack.offset + 1;
      }
      // The writer of the input may wait for these lines.
      output_.flush();
    }
    if (!first) failure_.ring();
    // This object may be destroyed after the last outcome, so nothing may follow.
    stats_.finish(tags, first);
  }

  Session& session_;
  const AppendOptions& options_;
  AppendReport report_;
  Output output_;
  ingest::RecordBuilder record_builder_;
  ingest::ItemMasker tee_masker_;
  InputNotes notes_;
  std::chrono::steady_clock::time_point told_;
  // The input is a terminal.
  bool typed_ = false;
  AppendStats stats_;
  // Wakes the reader after a failure, which an idle input would otherwise delay.
  ReadCanceler failure_;
  std::unique_ptr<OutageMonitor> watch_;
};

// Appends the files from `next` on and reports the outcome. `input_error` belongs to the previous
// file.
Outcome append_files(const Session& session, const AppendOptions& options, Appender& appender,
                     std::size_t next, std::optional<InputError> input_error) {
  while (next < options.files.size() && !input_error && !appender.stopped() &&
         !session.interrupted.load()) {
    input_error = appender.append_file(next++);
  }
  return appender.finish(input_error, std::span(options.files).subspan(next));
}

// Reads the first input while it waits for a node, so that the writer of the pipe need not wait.
Outcome append_pipe(Session& session, const AppendOptions& options, const ShardName& name) {
  const std::string& first = options.files.front();
  InputFile input(first);
  if (const auto opened = input.open(); !opened) {
    const InputError input_error{.position = {.file = first}, .error = opened.error()};
    return fail(opened.error().code(), AppendReport{.options = options}.explain(
                                           input_error, 0, std::span(options.files).subspan(1)));
  }
  input.stop_when(session.interrupted);
  ReadAhead ahead(input);
  TRY_ASSIGN(shards, await_stream(session, options, name, ahead));
  Appender appender(session, options, shards);
  auto input_error = appender.append_input(0, input, ahead);
  return append_files(session, options, appender, 1, std::move(input_error));
}

}  // namespace

Outcome run_append(Session& session, const AppendOptions& options) {
  // Exit code 0 means that all records are on disk, so a closed output must not exit with 0.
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

namespace {

// An outage must not end the program that writes to the pipe, nor lose its lines.
void wait_for_node(const AppendOptions& append, ClientOptions& options) {
  // Short, because append checks after each request whether it must give up.
  constexpr std::chrono::milliseconds kRequestTimeout{2000};
  options.append_deadline = append.deadline.value_or(kForever);
  options.wait_while_halted = !append.deadline;
  options.connect_later = true;
  options.request_timeout = std::min(options.request_timeout, kRequestTimeout);
}

void configure_append(const AppendOptions& append, ClientOptions& options) {
  options.append_deadline = deadline_of(append);
  options.stop_at_failure = !append.from_pipe;
  if (append.from_pipe) wait_for_node(append, options);
  options.batch_bytes = append.batch_bytes;
  options.linger = append.linger;
  options.compression = append.compression;
}

Outcome start_append(Runtime& runtime, AppendOptions options) {
  options.input.from_file = std::ranges::all_of(options.files, is_regular_file);
  options.from_pipe = !options.expected_offset && std::ranges::any_of(options.files, is_pipe);
  runtime.outlasts_writer = options.from_pipe;
  return run_with_client(
      runtime, [&](Session& session) { return run_append(session, options); },
      [&](ClientOptions& client) { configure_append(options, client); });
}

class AppendCommand final : public Command {
 public:
  void declare(CLI::App& app) override { arguments_.declare(app); }

  Result<Action> prepare(const CLI::App& /*parsed*/, WallTime /*now*/) const override {
    TRY_ASSIGN(options, resolve(arguments_));
    return [options](Runtime& runtime) { return start_append(runtime, options); };
  }

 private:
  AppendArguments arguments_;
};

}  // namespace

std::unique_ptr<Command> make_append_command() { return std::make_unique<AppendCommand>(); }

}  // namespace lignum::cli
