#include "cli/output/record_printer.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <chrono>
#include <cstddef>
#include <iterator>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/logger/log_formatter.h"
#include "net/ingest/record_json.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "storage/format/level.h"
#include "storage/format/record_fields.h"
#include "storage/parse/line_parser.h"
#include "storage/query/condition.h"
#include "storage/query/record_source.h"
#include "storage/query/unicode.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

Result<FieldChoice> FieldChoice::parse(std::string_view text) {
  FieldChoice choice;
  choice.only_ = text.empty();
  while (!text.empty()) {
    std::string_view name = text.substr(0, text.find(','));
    text.remove_prefix(std::min(text.size(), name.size() + 1));
    const bool hides = name.starts_with('-');
    if (hides) name.remove_prefix(1);
    if (name.empty()) {
      return fail(Errc::kInvalidArgument,
                  "write the names of fields like host,user.* or, to hide them, -host,-user.*");
    }
    (hides ? choice.hidden_ : choice.shown_).push_back(query::Condition::equals(name));
    choice.only_ = choice.only_ || !hides;
  }
  return choice;
}

std::vector<FieldView> FieldChoice::chosen(const ReadRecord& record) const {
  const auto is_in = [](const Names& names, std::string_view name) {
    return std::ranges::any_of(names, [&](const auto& known) { return known.holds(name); });
  };
  std::vector<FieldView> fields;
  std::ranges::copy_if(record.fields, std::back_inserter(fields), [&](const FieldView& field) {
    return (!only_ || is_in(shown_, field.name)) && !is_in(hidden_, field.name);
  });
  return fields;
}

ContextLines::Source& ContextLines::use(const std::string& name) {
  if (const auto known = by_name_.find(name); known != by_name_.end()) {
    sources_.splice(sources_.end(), sources_, known->second);
  } else {
    // It may be a source that was evicted with its records.
    const auto added = sources_.insert(sources_.end(), {.name = name, .left_out = has_evicted_});
    by_name_.emplace(added->name, added);
    bytes_ += name.size();
  }
  return sources_.back();
}

void ContextLines::drop_first(Source& source) {
  bytes_ -= source.before.front().size();
  source.before.pop_front();
  source.left_out = true;
}

void ContextLines::evict() {
  // Even an empty deque allocates memory, and every record may come from a new source.
  constexpr std::size_t kSourceBytes = 1024;
  while (bytes_ + (sources_.size() - 1) * kSourceBytes > kBytesMax) {
    Source& oldest = sources_.front();
    if (!oldest.before.empty()) {
      drop_first(oldest);
      continue;
    }
    if (sources_.size() == 1) return;
    bytes_ -= oldest.name.size();
    after_left_ -= oldest.after_left;
    by_name_.erase(oldest.name);
    sources_.pop_front();
    has_evicted_ = true;
  }
}

ContextLines::Chunk ContextLines::on_match(const std::string& text, const std::string& source) {
  Source& state = use(source);
  Chunk chunk{.text = {},
              .after_a_break = state.left_out || source != printed_source_,
              .is_cut = state.left_out && state.before.size() < size_.before};
  for (; !state.before.empty(); drop_first(state)) chunk.text += state.before.front();
  chunk.text += text;
  state.left_out = false;
  after_left_ += size_.after - std::exchange(state.after_left, size_.after);
  printed_source_ = source;
  evict();
  return chunk;
}

std::optional<ContextLines::Chunk> ContextLines::on_other(std::string text,
                                                          const std::string& source) {
  Source& state = use(source);
  if (state.after_left > 0) {
    --state.after_left;
    --after_left_;
    return Chunk{.text = std::move(text),
                 .after_a_break = std::exchange(printed_source_, source) != source};
  }
  bytes_ += text.size();
  state.before.push_back(std::move(text));
  if (state.before.size() > size_.before) drop_first(state);
  evict();
  return std::nullopt;
}

std::string source_key(const ReadRecord& record) {
  std::string key(record.stream);
  for (const query::SourceField& field : query::source_of(record))
    key += fmt::format(" {}={}:{}", field.name, field.value.size(), field.value);
  return key;
}

Highlighter make_highlighter(std::vector<query::Condition> conditions) {
  return [conditions = std::move(conditions)](std::string_view text) {
    std::vector<query::Span> spans;
    for (const query::Condition& condition : conditions) {
      std::ranges::copy(condition.find_all(text), std::back_inserter(spans));
    }
    std::ranges::sort(spans, {}, &query::Span::begin);
    std::string out;
    std::size_t at = 0;
    for (const query::Span& span : spans) {
      if (span.end <= at) continue;
      const std::size_t begin = std::max(at, span.begin);
      out += text.substr(at, begin - at);
      out += "\x1b[7m";
      out += text.substr(begin, span.end - begin);
      out += "\x1b[27m";
      at = span.end;
    }
    return out.append(text, at);
  };
}

namespace {

namespace json = boost::json;

constexpr std::array<std::pair<std::string_view, OutputFormat>, 8> kFormats = {
    {{"short", OutputFormat::kShort},
     {"short-iso", OutputFormat::kShortIso},
     {"verbose", OutputFormat::kVerbose},
     {"cat", OutputFormat::kCat},
     {"raw", OutputFormat::kRaw},
     {"json", OutputFormat::kJson},
     {"json-pretty", OutputFormat::kJsonPretty},
     {"logfmt", OutputFormat::kLogfmt}}};

std::string_view level_color(Level level) {
  const auto number = static_cast<unsigned>(level);
  if (number >= 17) return "\x1b[1;31m";
  if (number >= 13) return "\x1b[1;33m";
  if (number >= 9) return "\x1b[0m";
  return "\x1b[2m";
}

void pretty(const json::object& object, std::string& out, std::size_t depth) {
  const std::string indent(depth * 2 + 2, ' ');
  if (object.empty()) {
    out += "{}";
    return;
  }
  out += "{";
  bool first = true;
  for (const auto& [name, value] : object) {
    out += first ? "\n" : ",\n";
    first = false;
    out += indent + json::serialize(json::value(name)) + ": ";
    if (const auto* inner = value.if_object()) {
      pretty(*inner, out, depth + 1);
    } else {
      out += json::serialize(value);
    }
  }
  out += "\n" + std::string(depth * 2, ' ') + "}";
}

// Returns the event time, or the append time if the event time cannot be formatted.
WallTime time_of(const ReadRecord& record) {
  return has_rfc3339(record.event_time) ? WallTime(record.event_time * kMillisecond)
                                        : record.append_time;
}

// Returns the delay between the event and its append if it exceeds one second. The delay is
// negative for an event in the future.
std::optional<std::chrono::milliseconds> delay_of(const ReadRecord& record) {
  constexpr std::chrono::milliseconds kNotable{1000};
  if (!has_rfc3339(record.event_time)) return std::nullopt;
  const std::chrono::milliseconds delay(to_millis(record.append_time) - record.event_time);
  return delay > kNotable || delay < -kNotable ? std::optional(delay) : std::nullopt;
}

std::string print_logfmt(const ReadRecord& record, const PrintOptions& options) {
  std::string out = "time=" + rfc3339(time_of(record), options.zone);
  if (delay_of(record)) out += " append_time=" + rfc3339(record.append_time, options.zone);
  if (record.level) out += fmt::format(" level={}", level_name(*record.level));
  out += fmt::format(" stream={} shard={} offset={}", record.stream, record.shard.value(),
                     record.offset.value());
  if (record.key) net::add_logfmt_pair("key", as_text(*record.key), out);
  net::add_logfmt_pair("msg", as_text(record.value), out);
  for (const FieldView& field : record.fields) {
    net::add_logfmt_pair(field.name, field.value, out);
  }
  return out;
}

// Formats the event time. Includes the year if it differs from the year of the append.
std::string time_text(const ReadRecord& record, const PrintOptions& options) {
  const WallTime event = time_of(record);
  std::string whole = rfc3339(event, options.zone);
  if (options.format == OutputFormat::kShortIso) return whole;
  std::string text = short_time(event, options.zone);
  constexpr std::size_t kYear = 4;
  constexpr std::size_t kMonthAndDay = 6;
  const std::string year = whole.substr(0, kYear);
  if (year != rfc3339(record.append_time, options.zone).substr(0, kYear)) {
    text.insert(kMonthAndDay, " " + year);
  }
  return text;
}

std::string print_short(const ReadRecord& record, const PrintOptions& options) {
  std::string out = fmt::format("{} {} ", time_text(record, options), record.stream);
  const std::string_view level = record.level ? level_name(*record.level) : std::string_view("-");
  out += fmt::format("{:<5} ", level);
  out += as_text(record.value);
  if (record.null_value && record.key) {
    out += "(tombstone)";
    net::add_logfmt_pair("key", as_text(*record.key), out);
  }
  // The position is internal to `logctl follow`, and a pod's labels would fill several lines.
  const bool from_agent = std::ranges::count(record.fields, kPositionField, &FieldView::name) > 0;
  for (const FieldView& field : record.fields) {
    if (from_agent && (field.name == kPositionField || field.name == kImageField ||
                       field.name.starts_with(kPodLabelPrefix)))
      continue;
    const bool plain = options.escaping == Escaping::kVisible;
    net::add_logfmt_pair(field.name, plain ? storage::without_colors(field.value) : field.value,
                         out);
  }
  if (const auto delay = delay_of(record)) {
    const auto seconds = std::chrono::round<std::chrono::seconds>(std::chrono::abs(*delay));
    out += fmt::format(" (appended {} {})", human_duration(seconds),
                       delay->count() > 0 ? "later" : "earlier");
  }
  return out;
}

std::string print_verbose(const ReadRecord& record, const PrintOptions& options) {
  std::string out = fmt::format("{} {}/{} offset {}\n", rfc3339(time_of(record), options.zone),
                                record.stream, record.shard.value(), record.offset.value());
  out += fmt::format("    appended = {}\n", rfc3339(record.append_time, options.zone));
  if (record.level) out += fmt::format("    level = {}\n", level_name(*record.level));
  if (record.key) out += fmt::format("    key = {}\n", as_text(*record.key));
  for (const FieldView& field : record.fields) {
    out += fmt::format("    {} = {}\n", field.name, field.value);
  }
  return out + fmt::format("    message = {}", as_text(record.value));
}

std::string print_fields(const ReadRecord& record) {
  std::string out;
  for (const FieldView& field : record.fields) {
    out += fmt::format("{}{}={}", out.empty() ? "" : ",", field.name, field.value);
  }
  return out;
}

// The letters that may follow a '%' in a template.
constexpr std::string_view kTemplateLetters = "tpoTEkslhn%";

std::string expand_letter(char letter, const ReadRecord& record) {
  switch (letter) {
    case 't':
      return std::string(record.stream);
    case 'p':
      return fmt::format("{}", record.shard.value());
    case 'o':
      return fmt::format("{}", record.offset.value());
    case 'T':
      return fmt::format("{}", to_millis(record.append_time));
    case 'E':
      return fmt::format("{}", record.event_time);
    case 'k':
      return record.key ? std::string(as_text(*record.key)) : std::string();
    case 's':
      return std::string(as_text(record.value));
    case 'l':
      return record.level ? std::string(level_name(*record.level)) : std::string();
    case 'h':
      return print_fields(record);
    case 'n':
      return "\n";
    default:
      return std::string(1, letter);
  }
}

std::string print_template(const ReadRecord& record, std::string_view text) {
  std::string out;
  for (std::size_t i = 0; i < text.size(); ++i) {
    const bool last = i + 1 == text.size();
    if (text[i] == '%' && !last) {
      out += expand_letter(text[++i], record);
    } else if (text[i] == '\\' && !last) {
      const char escaped = text[++i];
      out += escaped == 'n' ? '\n' : escaped == 't' ? '\t' : escaped == '0' ? '\0' : escaped;
    } else {
      out += text[i];
    }
  }
  return out;
}

std::string print_json(const ReadRecord& record, OutputFormat format) {
  std::string line;
  ingest::append_json_record(record, line);
  if (format == OutputFormat::kJson) return line;
  std::string out;
  pretty(json::parse(line).as_object(), out, 0);
  return out;
}

std::string format_text(const ReadRecord& record, const PrintOptions& options) {
  switch (options.format) {
    case OutputFormat::kShort:
    case OutputFormat::kShortIso:
      return print_short(record, options);
    case OutputFormat::kVerbose:
      return print_verbose(record, options);
    case OutputFormat::kCat:
    case OutputFormat::kRaw:
      return std::string(as_text(record.value));
    case OutputFormat::kLogfmt:
      return print_logfmt(record, options);
    case OutputFormat::kJson:
    case OutputFormat::kJsonPretty:
      return print_json(record, options.format);
  }
  return {};
}

// Like visible(), but preserves line breaks and strips color sequences.
std::string visible_lines(std::string_view raw) {
  const std::string plain = storage::without_colors(raw);
  std::string_view text = plain;
  std::string out;
  while (!text.empty()) {
    const std::size_t end = text.find('\n');
    out += visible(text.substr(0, end));
    if (end == std::string_view::npos) break;
    out += '\n';
    text.remove_prefix(end + 1);
  }
  return out;
}

}  // namespace

Result<OutputFormat> parse_output_format(std::string_view name) {
  std::string known;
  for (const auto& [text, format] : kFormats) {
    if (text == name) return format;
    known += fmt::format("{}{}", known.empty() ? "" : ", ", text);
  }
  return fail(Errc::kInvalidArgument,
              fmt::format("'{}' is not an output format; use one of {}", name, known));
}

Result<void> check_template(std::string_view text) {
  for (std::size_t i = 0; i < text.size(); ++i) {
    if (text[i] == '\\') {
      ++i;
      continue;
    }
    if (text[i] != '%') continue;
    const std::string_view letter = text.substr(i + 1, 1);
    if (letter.empty() || !kTemplateLetters.contains(letter.front())) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("'%{}' is unknown; use %t stream, %p shard, %o offset, %T append "
                              "time, %E event time, %k key, %s value, %l level, %h fields, %n "
                              "newline or %%",
                              letter));
    }
    ++i;
  }
  return {};
}

std::string print_record(const ReadRecord& record, const PrintOptions& options) {
  if (!options.fields.is_all()) {
    const std::vector<FieldView> fields = options.fields.chosen(record);
    ReadRecord shorter = record;
    shorter.fields = fields;
    PrintOptions rest = options;
    rest.fields = {};
    return print_record(shorter, rest);
  }
  if (options.record_template) {
    const std::string text = print_template(record, *options.record_template);
    return options.escaping == Escaping::kVisible ? visible_lines(text) : text;
  }
  std::string text = format_text(record, options);
  // JSON does not allow \xNN. Terminal::data() escapes what its serializer has left.
  const bool is_json =
      options.format == OutputFormat::kJson || options.format == OutputFormat::kJsonPretty;
  if (options.escaping == Escaping::kVisible && options.format != OutputFormat::kRaw && !is_json) {
    text = visible_lines(text);
  }
  if (options.decorate && options.format <= OutputFormat::kCat) text = options.decorate(text);
  if (options.color && record.level && options.format <= OutputFormat::kCat) {
    text = fmt::format("{}{}\x1b[0m", level_color(*record.level), text);
  }
  return text + '\n';
}

}  // namespace lignum::cli
