#include "server/syslog/message_parser.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/ingest/record_parser.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/syslog/event_time.h"
#include "storage/format/level.h"
#include "storage/text/encoding.h"
#include "storage/text/time_parser.h"

namespace lignum::server::syslog {

namespace {

// RFC 5424, section 6.2.1, with the names of syslog(3).
constexpr std::array<std::string_view, 24> kFacilityNames = {
    "kern",   "user",   "mail",     "daemon", "auth",   "syslog", "lpr",    "news",
    "uucp",   "cron",   "authpriv", "ftp",    "ntp",    "audit",  "alert",  "clock",
    "local0", "local1", "local2",   "local3", "local4", "local5", "local6", "local7"};
constexpr unsigned kSeverities = 8;
constexpr std::size_t kNotFound = std::string_view::npos;

bool is_decimal(char c) { return c >= '0' && c <= '9'; }
bool is_uppercase(char c) { return c >= 'A' && c <= 'Z'; }
bool is_alphanumeric(char c) { return is_decimal(c) || is_uppercase(c) || (c >= 'a' && c <= 'z'); }
bool is_number(std::string_view text) {
  return !text.empty() && std::ranges::all_of(text, is_decimal);
}

// Returns the start of `text` that consists of letters, digits and `others`.
std::string_view leading_name(std::string_view text, std::string_view others) {
  std::size_t size = 0;
  while (size < text.size() && (is_alphanumeric(text[size]) || others.contains(text[size]))) ++size;
  return text.substr(0, size);
}

std::string_view leading_word(std::string_view text) { return text.substr(0, text.find(' ')); }

// Removes `prefix` from `text`, if it is there.
bool skip(std::string_view& text, std::string_view prefix) {
  if (!text.starts_with(prefix)) return false;
  text.remove_prefix(prefix.size());
  return true;
}

struct Timestamp {
  std::string_view written{};
  ClockReading reading{};
};

// A message without its priority. The views point into the message, and are empty if it has no
// such part.
struct MessageParts {
  Timestamp timestamp{};
  std::string_view host{};
  std::string_view app{};
  std::string_view pid{};
  std::string_view msgid{};
  std::vector<Field> fields{};
  std::string_view text{};
};

std::optional<unsigned> take_priority(std::string_view& text) {
  const std::size_t end = text.substr(0, 5).find('>');
  if (!text.starts_with('<') || end == kNotFound) return std::nullopt;
  unsigned priority = 0;
  const char* const last = text.data() + end;
  const auto [rest, error] = std::from_chars(text.data() + 1, last, priority);
  if (error != std::errc{} || rest != last || priority / kSeverities >= kFacilityNames.size()) {
    return std::nullopt;
  }
  text.remove_prefix(end + 1);
  return priority;
}

// Parses all of `text` as a date with a time of day.
std::optional<storage::ParsedTime> whole_time(std::string_view text) {
  auto parsed = storage::leading_time(text, "b e c");
  // NX-OS puts the year first.
  if (!parsed) parsed = storage::leading_time(text, "Y b e c");
  if (!parsed) parsed = storage::leading_time(text);
  const bool whole = parsed && parsed->has_time_of_day && parsed->length == text.size();
  return whole ? parsed : std::nullopt;
}

// Adds the zone to a reading that was made without it. `written` is the timestamp with the zone.
void apply_zone(std::string_view written, WallTime now, ClockReading& reading) {
  const auto parsed = whole_time(written);
  reading.time = parsed ? storage::to_timestamp(*parsed, now) : std::nullopt;
  reading.has_zone = true;
  // Even UTC is only a name: it is the default of devices whose clock was set to local time.
  if (parsed && is_decimal(written.back())) reading.as_utc.reset();
}

// ---------------------------------------------------------------- RFC 5424

// Takes an SD-ID or a PARAM-NAME. The RFC allows 32 characters, which some vendors exceed.
std::string_view take_sd_name(std::string_view& text) {
  constexpr std::size_t kBytesMax = 64;
  std::size_t size = 0;
  while (size < std::min(text.size(), kBytesMax) && text[size] > ' ' && text[size] <= '~' &&
         !std::string_view("=]\"").contains(text[size])) {
    ++size;
  }
  const std::string_view name = text.substr(0, size);
  text.remove_prefix(size);
  return name;
}

// Takes a PARAM-VALUE and its closing quote.
std::optional<std::string> take_sd_value(std::string_view& text) {
  std::string value;
  while (!text.empty()) {
    if (skip(text, "\"")) return value;
    const bool escaped =
        text.size() > 1 && text[0] == '\\' && std::string_view("\"\\]").contains(text[1]);
    if (escaped) text.remove_prefix(1);
    value += text.front();
    text.remove_prefix(1);
  }
  return std::nullopt;
}

// Takes an SD-PARAM, and returns it as a field whose name is prefixed with `element`.
std::optional<Field> take_sd_parameter(std::string_view& text, const std::string& element) {
  const std::string_view name = take_sd_name(text);
  if (name.empty() || !skip(text, "=\"")) return std::nullopt;
  auto value = take_sd_value(text);
  if (!value) return std::nullopt;
  return Field{.name = element + "." + std::string(name), .value = *std::move(value)};
}

// Section 6.3. The prefix "sd." keeps a sender from setting fields such as "sender".
Result<std::vector<Field>> take_structured_data(std::string_view& text) {
  constexpr std::size_t kFieldsMax = 256;
  const auto malformed = [] { return fail(Errc::kInvalidArgument, "invalid structured data"); };
  std::vector<Field> fields;
  if (!skip(text, "-") && !text.starts_with('[')) return malformed();
  while (skip(text, "[")) {
    const std::string_view id = take_sd_name(text);
    if (id.empty()) return malformed();
    const std::string element = "sd." + std::string(id);
    if (text.starts_with(']')) fields.push_back({.name = element, .value = {}});
    while (fields.size() <= kFieldsMax && skip(text, " ")) {
      auto field = take_sd_parameter(text, element);
      if (!field) return malformed();
      fields.push_back(*std::move(field));
    }
    if (fields.size() > kFieldsMax) {
      return fail(Errc::kTooLarge, "more than 256 parameters of structured data");
    }
    if (!skip(text, "]")) return malformed();
  }
  if (!text.empty() && !skip(text, " ")) return malformed();
  return fields;
}

// `text` follows the version. Sets `parts` as far as the message is valid.
Result<void> parse_rfc5424(std::string_view text, WallTime now, MessageParts& parts) {
  std::array<std::string_view, 5> header;
  for (std::string_view& part : header) {
    part = leading_word(text);
    text.remove_prefix(part.size());
    if (part.empty() || !skip(text, " ")) {
      return fail(Errc::kInvalidArgument, "incomplete RFC 5424 header");
    }
    if (part == "-") part = {};
  }
  const auto& [timestamp, host, app, pid, msgid] = header;
  if (!timestamp.empty()) {
    const auto parsed = whole_time(timestamp);
    if (!parsed) return fail(Errc::kInvalidArgument, "invalid RFC 5424 timestamp");
    parts.timestamp = {.written = timestamp, .reading = clock_reading(*parsed, now)};
  }
  parts.host = host;
  parts.app = app;
  parts.pid = pid;
  parts.msgid = msgid;
  TRY_ASSIGN(fields, take_structured_data(text));
  parts.fields = std::move(fields);
  // The byte order mark says that the text is UTF-8.
  skip(text, "\xEF\xBB\xBF");
  parts.text = text;
  return {};
}

// ---------------------------------------------------------------- RFC 3164

// Takes a timestamp, which ends with the first word that has a colon, or with a year after that.
// The time parser must not see the next word: it would take the host "pm-1" for the afternoon.
std::optional<Timestamp> take_timestamp(std::string_view& text, WallTime now) {
  constexpr std::size_t kDateBytesMax = 24;
  const std::size_t colon = text.substr(0, kDateBytesMax).find(':');
  if (colon == kNotFound) return std::nullopt;
  std::string_view written = strip_right(text.substr(0, text.find(' ', colon)), ":");
  auto parsed = whole_time(written);
  if (!parsed) return std::nullopt;
  if (std::string_view after = text.substr(written.size()); !parsed->year && skip(after, " ")) {
    const std::string_view year = strip_right(leading_word(after), ":");
    if (year.size() == 4 && is_number(year) && (year.starts_with("19") || year.starts_with("20"))) {
      std::from_chars(year.data(), year.data() + year.size(), parsed->year.emplace());
      written = text.substr(0, written.size() + 1 + year.size());
    }
  }
  text.remove_prefix(written.size());
  return Timestamp{.written = written, .reading = clock_reading(*parsed, now)};
}

// Takes "app: ", "app[pid]: " or "app[pid] ".
bool take_tag(std::string_view& text, MessageParts& parts) {
  constexpr std::size_t kTagBytesMax = 128;
  const std::string_view app = leading_name(text.substr(0, kTagBytesMax), "-_./@()");
  if (app.empty() || is_number(app)) return false;
  std::string_view rest = text.substr(app.size());
  std::string_view pid;
  if (skip(rest, "[")) {
    pid = leading_name(rest, "-_.");
    rest.remove_prefix(pid.size());
    if (!skip(rest, "]") || !(skip(rest, ":") || rest.starts_with(' '))) return false;
  } else if (!skip(rest, ":") || !(rest.empty() || rest.starts_with(' '))) {
    return false;
  }
  skip(rest, " ");
  parts.app = app;
  parts.pid = pid;
  text = rest;
  return true;
}

// Every part of the header is optional, so this cannot fail (section 4.3).
MessageParts parse_rfc3164(std::string_view text, WallTime now) {
  MessageParts parts{.text = text};
  text = strip_left(text, " ");
  const auto timestamp = take_timestamp(text, now);
  if (!timestamp) {
    // "Error: disk full" looks like a tag, so the text keeps it.
    take_tag(text, parts);
    return parts;
  }
  parts.timestamp = *timestamp;
  skip(text, ":");
  text = strip_left(text, " ");
  if (!take_tag(text, parts)) {
    const std::string_view host = leading_name(text, "-_.:");
    if (!host.empty() && !host.ends_with(':') && text.substr(host.size()).starts_with(' ')) {
      parts.host = host;
      text.remove_prefix(host.size() + 1);
      take_tag(text, parts);
    }
  }
  parts.text = text;
  return parts;
}

// ---------------------------------------------------------------- Cisco

// Returns "LINK-3-UPDOWN" if `text` begins with "%LINK-3-UPDOWN:", and otherwise an empty string.
std::string_view cisco_mnemonic(std::string_view text) {
  if (!skip(text, "%")) return {};
  const std::string_view name = leading_name(text, "-_");
  const std::size_t last = name.rfind('-');
  const bool valid = last != kNotFound && last >= 3 && is_uppercase(name.front()) &&
                     name[last - 2] == '-' && is_decimal(name[last - 1]) &&
                     strip_left(text.substr(name.size()), " ").starts_with(':');
  return valid ? name : std::string_view();
}

// Takes a timestamp such as "*Mar  1 18:46:11.123 CET".
std::optional<Timestamp> take_cisco_timestamp(std::string_view& text, WallTime now) {
  std::string_view rest = text;
  // '*' means that the clock is not authoritative, and '.' that it has lost its NTP server.
  const bool unset = skip(rest, "*");
  if (!unset) skip(rest, ".");
  const std::string_view start = rest;
  auto timestamp = take_timestamp(rest, now);
  if (!timestamp) return std::nullopt;
  if (std::string_view after = rest; skip(after, " ")) {
    const std::string_view zone = leading_name(after, "");
    after.remove_prefix(zone.size());
    if (!zone.empty() && std::ranges::all_of(zone, is_uppercase) && after.starts_with(':')) {
      rest = after;
      apply_zone(start.substr(0, start.size() - rest.size()), now, timestamp->reading);
    }
  }
  if (unset) timestamp->reading = {};
  timestamp->written = text.substr(0, text.size() - rest.size());
  text = rest;
  return timestamp;
}

// Takes the time since the device started: "00:00:46" or "1w2d".
std::optional<Timestamp> take_uptime(std::string_view& text) {
  const std::string_view word = strip_right(leading_word(text), ":");
  if (word.empty() || !is_decimal(word.front()) || is_number(word) ||
      word.find_first_not_of("0123456789:ywdh") != kNotFound) {
    return std::nullopt;
  }
  text.remove_prefix(word.size());
  return Timestamp{.written = word};
}

// Takes a message counter, a host, a card such as "RP/0/RSP0/CPU0", or a process. Returns false
// for anything else, which must stay in the text.
bool take_cisco_word(std::string_view& text, MessageParts& parts) {
  const std::string_view word = leading_name(text, "-_./");
  const std::string_view after = text.substr(word.size());
  if (word.empty()) return false;
  if (is_number(word) || word.contains('/')) {
    if (!after.starts_with(':')) return false;
    parts.fields.push_back(
        {.name = is_number(word) ? "sequence" : "location", .value = std::string(word)});
  } else if (after.starts_with('[') || !parts.host.empty()) {
    return parts.app.empty() && take_tag(text, parts);
  } else {
    const bool follows_header = !parts.fields.empty() || !parts.timestamp.written.empty();
    if (!follows_header && !strip_left(after, " ").starts_with(':')) return false;
    parts.host = word;
  }
  text = after;
  return true;
}

// The header is a list of optional parts, whose order differs between products and settings. So
// the mnemonic after it identifies the format. Returns nothing for other formats.
std::optional<MessageParts> parse_cisco(std::string_view text, WallTime now) {
  constexpr std::size_t kHeaderBytesMax = 256;
  const std::size_t percent = text.substr(0, kHeaderBytesMax).find('%');
  if (percent == kNotFound) return std::nullopt;
  MessageParts parts{.msgid = cisco_mnemonic(text.substr(percent)), .text = text.substr(percent)};
  if (parts.msgid.empty()) return std::nullopt;
  std::string_view header = strip_left(text.substr(0, percent), " :");
  for (; !header.empty(); header = strip_left(header, " :")) {
    auto timestamp = take_cisco_timestamp(header, now);
    if (!timestamp) timestamp = take_uptime(header);
    if (timestamp) {
      // A relay may have put its own time before that of the device.
      parts.timestamp = *timestamp;
    } else if (!take_cisco_word(header, parts)) {
      return std::nullopt;
    }
  }
  if (parts.app.empty()) parts.app = parts.msgid.substr(0, parts.msgid.find('-'));
  return parts;
}

Result<void> parse_after_priority(std::string_view text, WallTime now, MessageParts& parts) {
  if (skip(text, "1 ")) return parse_rfc5424(text, now, parts);
  auto cisco = parse_cisco(text, now);
  parts = cisco ? *std::move(cisco) : parse_rfc3164(text, now);
  return {};
}

}  // namespace

Record parse_message(std::string_view message, const ParseOptions& options) {
  std::string_view text = message;
  const std::optional<unsigned> priority = take_priority(text);
  MessageParts parts;
  const Result<void> parsed =
      priority ? parse_after_priority(text, options.now, parts)
               : fail(Errc::kInvalidArgument, "no syslog priority <0>..<191> at its start");
  const ClockReading& reading = parts.timestamp.reading;
  const std::optional<WallTime> time =
      options.arrival_time ? std::nullopt : plausible_time(reading, options.now);
  Record record;
  record.time = to_millis(time.value_or(options.now));
  record.value = to_bytes(parsed ? parts.text : message);
  const auto add = [&record](std::string_view name, std::string_view value) {
    if (value.empty()) return;
    record.fields.push_back({.name = std::string(name), .value = std::string(value)});
  };
  constexpr std::size_t kUsualFields = 5;
  record.fields.reserve(kUsualFields + parts.fields.size());
  add("host", parts.host.empty() ? options.sender : parts.host);
  add("app", parts.app);
  add("pid", parts.pid);
  add("msgid", parts.msgid);
  if (priority) {
    record.level = level_from_syslog(static_cast<std::uint8_t>(*priority % kSeverities));
    add("facility", kFacilityNames.at(*priority / kSeverities));
  }
  add("sender", options.sender);
  if (!time || time != reading.time) add("timestamp", parts.timestamp.written);
  std::ranges::move(parts.fields, std::back_inserter(record.fields));
  if (!parsed) add(ingest::kParseErrorField, parsed.error().message());
  return record;
}

}  // namespace lignum::server::syslog
