#include "cli/append_arguments.h"

#include <fmt/format.h>
#include <unistd.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "cli/config/flag_value.h"
#include "cli/help_texts.h"
#include "cli/input/multiline.h"
#include "cli/options.h"
#include "net/client/client.h"
#include "net/intake/item_reader.h"
#include "net/intake/record_input.h"
#include "net/reading/stream_choice.h"
#include "net/records/level_words.h"
#include "net/text/quantity_text.h"
#include "raft/base/error.h"
#include "storage/format/compression.h"
#include "storage/format/level.h"
#include "storage/format/record_batch.h"

namespace lignum::cli {

void JoinArguments::declare(CLI::App& verb, const std::string& usual) {
  verb.add_option("--multiline", multiline,
                  "auto: stack traces and indented lines belong to the line before them; off: each "
                  "line is a record [" +
                      usual + "]");
  verb.add_option("--record-starts", record_starts,
                  "A record starts at each line that matches this RE2 pattern: '^\\d{4}-'");
}

Result<JoinRule> resolve(const JoinArguments& arguments, JoinRule::Kind usual,
                         intake::InputFormat format) {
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
  JoinRule rule{.kind = usual, .objects = format == intake::InputFormat::kJson};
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
      format == intake::InputFormat::kLines || format == intake::InputFormat::kJson;
  if (rule.kind != JoinRule::Kind::kOff && !has_lines) {
    return fail(Errc::kInvalidArgument,
                "--multiline and --record-starts cannot be used with --null or --records");
  }
  return rule;
}

namespace {

Result<void> append_tuning(const AppendArguments& arguments, AppendOptions& options) {
  if (arguments.batch) {
    TRY_ASSIGN(bytes, flag_value("--batch", parse_size(*arguments.batch)));
    // Where one record more must still fit.
    constexpr std::size_t kMost = kBatchBytesMax - kRecordBytesMax;
    if (bytes < 1 || bytes > kMost) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("--batch: '{}' is out of range; it goes from 1 byte to {}",
                              *arguments.batch, human_bytes(kMost)));
    }
    options.batch_bytes = bytes;
  }
  if (arguments.linger) {
    // Not to wait is what linger begins with.
    const bool none = parse_duration(*arguments.linger) == std::chrono::microseconds(0);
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

Result<intake::InputFormat> input_format(const AppendArguments& arguments) {
  const bool objects = arguments.json || arguments.records;
  if ((arguments.null && objects) || (arguments.json && arguments.records)) {
    return fail(Errc::kInvalidArgument, "--null, --json and --records cannot be used together");
  }
  if (arguments.options.input.syslog && objects) {
    return fail(Errc::kInvalidArgument, "--syslog cannot be used together with JSON");
  }
  if (arguments.records) return intake::InputFormat::kRecords;
  if (arguments.json) return intake::InputFormat::kJson;
  return arguments.null ? intake::InputFormat::kNull : intake::InputFormat::kLines;
}

// A name, or a syslog number as -p takes it.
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

// The members of JSON objects that are no fields; nothing else has members.
Result<void> name_members(const AppendArguments& arguments, intake::InputOptions& input) {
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

// How levels are recognised.
Result<void> name_levels(const AppendArguments& arguments, intake::InputOptions& input) {
  if (input.raw && (arguments.json || arguments.records || input.syslog || arguments.levels)) {
    return fail(Errc::kInvalidArgument,
                "--raw cannot be used together with --json, --records, --syslog or --levels");
  }
  if (!arguments.levels) return {};
  if (arguments.records) {
    return fail(Errc::kInvalidArgument, "--levels and --records cannot be used together");
  }
  input.scale = records::scale_from_name(*arguments.levels);
  if (input.scale) return {};
  return fail(Errc::kInvalidArgument, fmt::format("--levels: '{}' is unknown; use {}",
                                                  *arguments.levels, records::kScaleNames));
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

// The fields and the key of every record must leave room for its value.
Result<void> check_common_parts(const intake::InputOptions& input) {
  constexpr std::size_t kBytesMax = kRecordBytesMax / 4;
  constexpr std::size_t kFieldsMax = kRecordHeadersMax / 2;
  std::size_t bytes = input.key ? input.key->size() : 0;
  for (const Field& field : input.fields) bytes += field.name.size() + field.value.size();
  if (bytes <= kBytesMax && input.fields.size() <= kFieldsMax) return {};
  return fail(Errc::kTooLarge, fmt::format("-k and -F: at most {} and {} fields on every record",
                                           human_bytes(kBytesMax), kFieldsMax));
}

}  // namespace

void AppendArguments::declare(CLI::App& app) {
  CLI::App* verb = app.add_subcommand("append", "Append lines, items or JSON objects to a stream");
  verb->add_option("STREAM", options.stream, "The stream (STREAM/SHARD with --expect-offset)")
      ->required();
  verb->add_option("FILE", options.files, "Files; '-' or none: standard input");
  declare_flags(verb);
  join.declare(*verb, "off");
  verb->footer(help::kAppend);
}

void AppendArguments::declare_flags(CLI::App* verb) {
  verb->add_flag("-0,--null", null, "Items end with NUL instead of newline");
  verb->add_flag("--json", json,
                 "Each line is a JSON object: message, level and time are "
                 "taken from it, other members become fields");
  verb->add_flag("--records", records, "Each line is a record as printed by 'read -o json'");
  verb->add_flag("--keep-shards", options.input.keep_shards,
                 "With --records: append each record to the shard that it was read from");
  verb->add_flag("--strict", options.input.strict,
                 "Stop at the first line that cannot be parsed or is over 1 MiB");
  verb->add_flag("--syslog", options.input.syslog, "Lines begin with a syslog <PRI>");
  verb->add_option("-k,--key", key,
                   "Key of the records; records with the same key keep their order");
  verb->add_option("--key-field", key_field, "With --json: the member with the key");
  verb->add_option("-l,--level", level,
                   "Level of records that have none: a name or a syslog number");
  verb->add_option("-F,--field", fields,
                   "Add the field name=value to every record; may be repeated")
      ->expected(1)
      ->take_all()
      ->allow_extra_args(false);
  verb->add_flag("--raw", options.input.raw,
                 "Keep lines as they are: recognise no level, no time and no container runtime");
  verb->add_option("--levels", levels,
                   "Whose numbers the levels are: pino, python, syslog or otel [recognised]");
  verb->add_option("--level-field", level_field,
                   "With --json: the member with the level [the usual names]");
  verb->add_option("--time-field", time_field,
                   "With --json: the member with the time [the usual names]");
  verb->add_option("--message-field", message_field,
                   "With --json: the member with the message [the usual names]");
  verb->add_option("--expect-offset", expect_offset,
                   "Append the input as one batch, only if this is the shard's next offset");
  verb->add_option("-z,--compress", options.compression, "none, gzip, snappy, lz4 or zstd");
  verb->add_option("--batch", batch, "Largest batch, at most 7MiB [256KiB]");
  verb->add_option("--linger", linger, "Wait this long for a batch to fill [0s]");
  verb->add_option("--deadline", deadline,
                   "Give up a record that is not stored after this time [30s; pipe: no limit]");
  verb->add_flag("--create", options.create, "Create the stream if it does not exist");
  verb->add_flag("--tee", options.tee, "Copy the appended items to standard output");
  verb->add_option("-o,--output", output, "json: print an acknowledgement for each record");
}

Result<AppendOptions> resolve(const AppendArguments& arguments, JoinRule::Kind usual) {
  AppendOptions options = arguments.options;
  TRY_ASSIGN(format, input_format(arguments));
  options.input.format = format;
  TRY_ASSIGN(rule, resolve(arguments.join, usual, format));
  options.rule = std::move(rule);
  const bool has_lines =
      format == intake::InputFormat::kLines || format == intake::InputFormat::kJson;
  options.rule.containers = has_lines && !options.input.raw;
  if (arguments.expect_offset && options.tee) {
    return fail(Errc::kInvalidArgument, "--expect-offset and --tee cannot be used together");
  }
  if (options.files.empty()) options.files = {"-"};
  if (!arguments.key.empty()) options.input.key = arguments.key;
  TRY(check_keep_shards(arguments));
  TRY(name_members(arguments, options.input));
  TRY(name_levels(arguments, options.input));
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
  TRY(check_common_parts(options.input));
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

// The records of an agent are in one shard, and each is kept whatever it looks like.
constexpr std::array<const char*, 11> kOnlyForAppend = {
    "--null",  "--records", "--keep-shards", "--strict", "--key-field", "--expect-offset",
    "--batch", "--linger",  "--deadline",    "--tee",    "--output"};

// So that one can tell the machines apart that append to a stream.
void add_host(intake::InputOptions& input) {
  if (std::ranges::find(input.fields, "host", &Field::name) != input.fields.end()) return;
  std::array<char, 256> name{};
  if (::gethostname(name.data(), name.size() - 1) != 0) return;
  input.fields.push_back({.name = "host", .value = name.data()});
}

}  // namespace

void FollowArguments::declare(CLI::App& app) {
  CLI::App* verb =
      app.add_subcommand("follow", "Append log files and the journal to a stream as they grow");
  verb->add_option("FILE", words,
                   "Files or patterns ('/var/log/app/*.log'), and as the last word the stream")
      ->required();
  append.declare_flags(verb);
  for (const char* flag : kOnlyForAppend) verb->remove_option(verb->get_option(flag));
  append.join.declare(*verb, "auto");
  verb->add_flag("--journal", from_journal, "Also read the journal of systemd; files are optional");
  verb->add_option("--journal-directory", journal.folder,
                   "Read the journal in this directory and those in it [that of this machine]");
  verb->add_option("-u,--unit", journal.units,
                   "Only the journal of this unit; a name or pattern, may be repeated")
      ->expected(1)
      ->take_all()
      ->allow_extra_args(false);
  verb->add_flag("--all-fields", journal.all_fields,
                 "Also the journal's fields that hardly ever change, such as machine_id");
  verb->add_option("--exclude", options.excluded,
                   "Skip these files: a name ('*.tmp') or a path ('/srv/old/*'); may be repeated")
      ->expected(1)
      ->take_all()
      ->allow_extra_args(false);
  verb->add_flag("--from-end", options.from_end,
                 "Skip what the files contain when they are followed for the first time");
  verb->add_flag("--once", options.once, "End at the ends of the files");
  verb->add_option("--state", options.state_file,
                   "File for the positions [~/.local/state/logctl/follow-STREAM.json]");
  verb->footer(help::kFollow);
}

Result<FollowOptions> resolve(const FollowArguments& arguments) {
  FollowOptions options = arguments.options;
  const JournalOptions& journal = arguments.journal;
  const bool from_journal = arguments.from_journal || !journal.folder.empty();
  if (!from_journal && (!journal.units.empty() || journal.all_fields)) {
    return fail(Errc::kInvalidArgument, "--unit and --all-fields need --journal");
  }
  if (arguments.words.size() < 2 && !from_journal) {
    return fail(Errc::kInvalidArgument,
                "follow needs files and a stream: logctl follow FILE... STREAM; or the journal: "
                "logctl follow --journal STREAM");
  }
  options.stream = arguments.words.back();
  TRY_ASSIGN(name, parse_shard_name(options.stream));
  if (name.shard || options.stream.find('/') != std::string::npos) {
    return fail(Errc::kInvalidArgument,
                fmt::format("'{}' is not a stream; the last word names the stream: logctl follow "
                            "FILE... STREAM",
                            options.stream));
  }
  for (std::size_t i = 0; i + 1 < arguments.words.size(); ++i) {
    if (arguments.words[i] == "-") {
      return fail(Errc::kInvalidArgument,
                  "follow reads files; for standard input, use 'logctl append'");
    }
    options.patterns.push_back(std::filesystem::absolute(arguments.words[i]).lexically_normal());
  }
  for (std::string& pattern : options.excluded) {
    if (pattern.contains('/')) pattern = std::filesystem::absolute(pattern).lexically_normal();
  }
  TRY_ASSIGN(shared, resolve(arguments.append, JoinRule::Kind::kAuto));
  options.input = std::move(shared.input);
  options.input.from_file = true;
  options.rule = std::move(shared.rule);
  options.compression = std::move(shared.compression);
  options.create = shared.create;
  if (from_journal) {
    options.journal = journal;
    // Its entries say which host they are from.
    options.journal->input = options.input;
    options.journal->rule = options.rule;
  }
  add_host(options.input);
  return options;
}

}  // namespace lignum::cli
