#include "server/syslog/message_parser.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <initializer_list>
#include <iterator>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/ingest/record_parser.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/syslog/event_time.h"
#include "storage/format/level.h"
#include "storage/parse/line_parser.h"
#include "storage/parse/trace_kind.h"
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
bool is_lowercase(char c) { return c >= 'a' && c <= 'z'; }
bool is_alphabetic(char c) { return is_uppercase(c) || is_lowercase(c); }
bool is_alphanumeric(char c) { return is_decimal(c) || is_alphabetic(c); }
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

// Takes a word and the spaces after it.
std::string_view take_word(std::string_view& text) {
  const std::string_view word = leading_word(text);
  text = strip_left(text.substr(word.size()), " ");
  return word;
}

// Removes `prefix` from `text`, if it is there.
bool skip(std::string_view& text, std::string_view prefix) {
  if (!text.starts_with(prefix)) return false;
  text.remove_prefix(prefix.size());
  return true;
}

struct Timestamp {
  std::string_view written{};
  storage::ParsedTime parsed{};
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
  // Applies if the message has no priority.
  std::optional<Level> level{};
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

// Parses all of `word` as an offset or a common abbreviation.
std::optional<storage::ParsedTime> known_zone(std::string_view word) {
  const auto parsed = storage::leading_time(word, "z");
  return word.size() >= 3 && parsed && parsed->length == word.size() ? parsed : std::nullopt;
}

// Adds the zone to a timestamp that was read without it.
void apply_zone(std::string_view name, WallTime now, Timestamp& timestamp) {
  if (timestamp.parsed.offset) return;
  const auto zone = known_zone(name);
  timestamp.parsed.zone = name;
  if (zone) timestamp.parsed.offset = zone->offset;
  timestamp.reading.time = storage::to_timestamp(timestamp.parsed, now);
  timestamp.reading.has_zone = true;
  // Even UTC is only a name: it is the default of devices whose clock was set to local time.
  if (zone && !is_alphabetic(name.front())) timestamp.reading.as_utc.reset();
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
  const auto parsed = whole_time(timestamp);
  auto fields = take_structured_data(text);
  // One of the two must be valid, or the words may be anything but a header.
  if (!timestamp.empty() && !parsed && !fields) {
    return fail(Errc::kInvalidArgument, "invalid RFC 5424 timestamp");
  }
  parts.timestamp.written = timestamp;
  if (parsed) parts.timestamp.reading = clock_reading(*parsed, now);
  parts.host = host;
  parts.app = app;
  parts.pid = pid;
  parts.msgid = msgid;
  if (!fields) return std::unexpected(fields.error());
  parts.fields = *std::move(fields);
  // The byte order mark says that the text is UTF-8.
  skip(text, "\xEF\xBB\xBF");
  parts.text = text;
  return {};
}

// ---------------------------------------------------------------- RFC 3164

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

bool begins_with_tag(std::string_view text) {
  MessageParts ignored;
  return take_tag(text, ignored);
}

// True if `word`, which follows the timestamp, is a host and not the first word of the text.
// Nothing marks the difference. In doubt it is text: no word is lost, and the sender's address is
// never a wrong host.
bool is_host(std::string_view word, std::string_view rest) {
  if (word.empty() || word.ends_with(':') || leading_name(word, "-_.:") != word) return false;
  // The log of an application: "ERROR db: timeout".
  constexpr auto kLevelWords = std::to_array<std::string_view>(
      {"TRACE", "DEBUG", "INFO", "NOTICE", "WARN", "WARNING", "ERROR", "CRITICAL", "FATAL"});
  if (std::ranges::count(kLevelWords, word) > 0) return false;
  if (begins_with_tag(rest)) return true;
  if (rest.empty() || is_number(word) || word.ends_with('.')) return false;
  const bool is_prose =
      std::ranges::all_of(word, is_uppercase) ||
      (is_alphabetic(word.front()) && std::ranges::all_of(word.substr(1), is_lowercase));
  // CSV, CEF, JSON, key=value pairs and mnemonics do not continue a sentence.
  const std::string_view next = strip_right(leading_word(rest), ",%");
  return !is_prose || next.find_first_of(",|{[=%") != kNotFound ||
         rest.starts_with("last message repeated") || rest.starts_with("-- MARK");
}

// True for "US8P60,18e8294876c3,v4.0.66": the model, MAC address and version of a UniFi device.
bool is_unifi_device(std::string_view word) {
  constexpr std::size_t kMacDigits = 12;
  word.remove_prefix(leading_name(word, "-").size());
  return skip(word, ",") && word.find(",v") == kMacDigits &&
         is_lowercase_hex(word.substr(0, kMacDigits));
}

// Takes the host and the tag, as far as they are there. Returns false if neither is.
bool take_origin(std::string_view& text, MessageParts& parts) {
  constexpr auto kSeverityNames = std::to_array<std::string_view>(
      {"emerg", "alert", "crit", "err", "warning", "notice", "info", "debug"});
  if (take_tag(text, parts)) return true;
  std::string_view rest = text;
  std::string_view host = take_word(rest);
  // UniFi gateways repeat the host before the tag, and F5 puts the severity there.
  std::string_view tag = rest;
  const std::string_view extra = take_word(tag);
  const bool has_extra =
      (extra == host || std::ranges::count(kSeverityNames, extra) > 0) && begins_with_tag(tag);
  if (has_extra) rest = tag;
  if (is_unifi_device(host)) {
    // The version would make it another host after each upgrade.
    const std::size_t version = host.find(",v");
    parts.fields.push_back(
        {.name = "firmware", .value = std::string(strip_right(host.substr(version + 1), ":"))});
    host = host.substr(0, version);
  } else if (!is_host(host, rest)) {
    return false;
  }
  parts.host = host;
  // The priority may be missing, or say something else.
  if (has_extra && extra != host)
    parts.fields.push_back({.name = "severity_text", .value = std::string(extra)});
  // Without a tag, further spaces are the indentation of the text.
  text = take_tag(rest, parts) ? rest
                               : text.substr(std::min(leading_word(text).size() + 1, text.size()));
  return true;
}

// NetScaler writes 05/08/2026:10:00:00, with day and month in either order.
std::optional<storage::ParsedTime> nearest_ambiguous_time(std::string_view text, WallTime now) {
  const auto distance = [now](const std::optional<storage::ParsedTime>& parsed) {
    const auto time = parsed ? storage::to_timestamp(*parsed, now) : std::nullopt;
    return time ? std::chrono::abs(*time - now) : Duration::max();
  };
  const auto parsed = std::ranges::min(
      {storage::leading_time(text, "m/d/Y:c"), storage::leading_time(text, "d/m/Y:c")}, {},
      distance);
  return parsed && parsed->length == text.size() ? parsed : std::nullopt;
}

// True if `text`, which follows the time of day, begins with a year, as opposed to "2048 bytes".
bool begins_with_year(std::string_view text) {
  const std::string_view word = take_word(text);
  const std::string_view year = strip_right(word, ":");
  if (year.size() != 4 || !is_number(year) || !(year.starts_with("19") || year.starts_with("20")))
    return false;
  MessageParts ignored;
  return word != year || strip_left(text, ": ").empty() || take_origin(text, ignored);
}

// Takes a timestamp, which ends with the first word that has a colon, or with a year after that.
// The time parser must not see the next word: it would take the host "pm-1" for the afternoon.
std::optional<Timestamp> take_timestamp(std::string_view& text, WallTime now) {
  constexpr std::size_t kDateBytesMax = 24;
  const std::size_t colon = text.substr(0, kDateBytesMax).find(':');
  if (colon == kNotFound) return std::nullopt;
  std::string_view written = strip_right(text.substr(0, text.find(' ', colon)), ":");
  auto parsed = whole_time(written);
  if (!parsed) parsed = nearest_ambiguous_time(written, now);
  if (!parsed) return std::nullopt;
  std::string_view after = text.substr(written.size());
  if (!parsed->year && skip(after, " ") && begins_with_year(after)) {
    const std::string_view year = after.substr(0, 4);
    std::from_chars(year.data(), year.data() + year.size(), parsed->year.emplace());
    written = text.substr(0, written.size() + 1 + year.size());
  }
  text.remove_prefix(written.size());
  return Timestamp{.written = written, .parsed = *parsed, .reading = clock_reading(*parsed, now)};
}

// Takes a space and a zone of `size` bytes, which directly follow `timestamp` in the message.
void take_zone(std::string_view& text, std::size_t size, WallTime now, Timestamp& timestamp) {
  apply_zone(text.substr(1, size), now, timestamp);
  timestamp.written = std::string_view(timestamp.written.begin(), text.begin() + 1 + size);
  text.remove_prefix(1 + size);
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
  if (std::string_view after = text; skip(after, " ")) {
    // Directly before a tag, it is a host that is named like a zone.
    const std::string_view zone = take_word(after);
    if (known_zone(zone) && !begins_with_tag(after))
      take_zone(text, zone.size(), now, parts.timestamp);
  }
  skip(text, ":");
  text = strip_left(text, " ");
  take_origin(text, parts);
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
                     strip_left(text.substr(name.size()), " ").find_first_of(":[") == 0;
  return valid ? name : std::string_view();
}

// Returns the zone at the start of `text`, which follows a timestamp, or an empty string. The name
// is free text, so "Lisbon:" could also be a host that a relay has inserted. `is_own` is true if
// the timestamp is known to be that of the device.
std::string_view cisco_zone(std::string_view text, bool is_own) {
  if (!skip(text, " ")) return {};
  const std::string_view word = leading_name(text, "+-_/:");
  const std::string_view zone = strip_right(word, ":");
  if (known_zone(zone)) return zone;
  if (zone == word || is_number(zone)) return {};
  const bool is_abbreviation = zone.ends_with('T') && std::ranges::all_of(zone, is_uppercase);
  return is_own || is_abbreviation || zone.starts_with("UTC") || zone.starts_with("GMT")
             ? zone
             : std::string_view();
}

// Takes a timestamp such as "*Mar  1 18:46:11.123 CET". A relay's timestamp is the first part of
// the header, so `is_first` is false only for that of the device.
std::optional<Timestamp> take_cisco_timestamp(std::string_view& text, bool is_first, WallTime now) {
  std::string_view rest = text;
  // '*' means that the clock is not authoritative, and '.' that it has lost its NTP server.
  const bool unset = skip(rest, "*");
  const bool marked = unset || skip(rest, ".");
  auto timestamp = take_timestamp(rest, now);
  if (!timestamp) return std::nullopt;
  const std::string_view zone = cisco_zone(rest, marked || !is_first);
  if (!zone.empty()) take_zone(rest, zone.size(), now, *timestamp);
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
  // Wireless controllers mark the process with an asterisk.
  if (skip(text, "*")) return parts.app.empty() && take_tag(text, parts);
  std::string_view word = leading_name(text, "-_./");
  // A line card: "CLC 6/0".
  if (std::string_view slot = text.substr(word.size()); skip(slot, " ")) {
    slot = slot.substr(0, slot.find_first_not_of("0123456789/"));
    if (slot.contains('/')) word = text.substr(0, word.size() + 1 + slot.size());
  }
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
    auto timestamp =
        take_cisco_timestamp(header, header.data() == strip_left(text, " ").data(), now);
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

// The output of debug commands has no mnemonic. Its header begins with the message counter, and
// ends with the timestamp.
std::optional<MessageParts> parse_cisco_debug(std::string_view text, WallTime now) {
  constexpr int kWordsMax = 4;
  if (!is_number(strip_right(leading_word(text), ":"))) return std::nullopt;
  MessageParts parts;
  for (int i = 0; i < kWordsMax && take_cisco_word(text, parts); ++i) {
    text = strip_left(text, " :");
    auto timestamp = take_cisco_timestamp(text, false, now);
    if (!timestamp) timestamp = take_uptime(text);
    if (!timestamp) continue;
    if (!skip(text, ":") && !skip(text, " :")) break;
    skip(text, " ");
    parts.timestamp = *timestamp;
    parts.text = text;
    return parts;
  }
  return std::nullopt;
}

// ---------------------------------------------------------------- Other vendors

Timestamp unix_timestamp(std::string_view written) {
  return {.written = written, .reading = {.time = storage::unix_time(written), .has_zone = true}};
}

// Meraki: "1 1797825600.123456789 HOST APP TEXT". The time starts at 0 when the device boots.
std::optional<MessageParts> parse_meraki(std::string_view text, WallTime /*now*/) {
  constexpr std::size_t kNanosecondDigits = 9;
  const bool has_version = skip(text, "1 ");
  const std::string_view time = take_word(text);
  const std::size_t point = time.find('.');
  if (point == kNotFound || !is_number(time.substr(0, point))) return std::nullopt;
  const std::string_view fraction = time.substr(point + 1);
  if (!is_number(fraction) || (!has_version && fraction.size() != kNanosecondDigits))
    return std::nullopt;
  MessageParts parts{.timestamp = unix_timestamp(time), .host = take_word(text)};
  parts.app = take_word(text);
  parts.text = text;
  // "-" is the missing process ID of RFC 5424.
  if (parts.app.empty() || text.starts_with("- ")) return std::nullopt;
  return parts;
}

// Takes the value of a key=value pair, and returns it without quotes.
std::string_view take_pair_value(std::string_view& text) {
  const bool quoted = skip(text, "\"");
  std::size_t size = quoted ? 0 : text.find_first_of(" ,");
  while (quoted && size < text.size() && text[size] != '"') size += text[size] == '\\' ? 2U : 1U;
  const std::string_view value = text.substr(0, size);
  text.remove_prefix(std::min(value.size() + 1, text.size()));
  return value;
}

// Returns the value of the first pair that has one of `keys`, or an empty string. It reads pair by
// pair, so that a quoted value, such as a URL, cannot supply a key.
std::string_view pair_value(std::string_view text, std::initializer_list<std::string_view> keys) {
  constexpr int kHeaderPairsMax = 16;
  for (int i = 0; i < kHeaderPairsMax; ++i) {
    text = strip_left(text, " ,");
    const std::string_view key = leading_name(text, "_");
    text.remove_prefix(key.size());
    if (!skip(text, "=")) break;
    const std::string_view value = take_pair_value(text);
    if (std::ranges::count(keys, key) > 0) return value;
  }
  return {};
}

// FortiGate, Sophos and SonicWall send only key=value pairs. The text keeps all of them, so
// Timestamp::written need not include the date and the zone.
std::optional<MessageParts> parse_firewall_pairs(std::string_view text, WallTime now) {
  MessageParts parts{.host = pair_value(text, {"devname", "device_name", "fw"}), .text = text};
  if (parts.host.empty() && pair_value(text, {"logid"}).empty()) return std::nullopt;
  parts.timestamp = unix_timestamp(pair_value(text, {"eventtime"}));
  if (parts.timestamp.reading.time) return parts;
  const std::string_view time = pair_value(text, {"time", "timestamp"});
  if (time.empty()) return std::nullopt;
  parts.timestamp = unix_timestamp(time);
  const std::string_view zone = pair_value(text, {"tz", "timezone"});
  const std::string joined =
      fmt::format("{} {} {}", pair_value(text, {"date"}), time, known_zone(zone) ? zone : "");
  if (const auto parsed = whole_time(strip(joined)))
    parts.timestamp.reading = clock_reading(*parsed, now);
  return parts;
}

// MikroTik: "system,error,critical TEXT". A severity among the topics tells them from CSV.
std::optional<MessageParts> parse_mikrotik(std::string_view text, WallTime /*now*/) {
  const std::string_view topics = take_word(text);
  if (!topics.contains(',') || !is_lowercase(topics.front()) || topics.ends_with(',') ||
      leading_name(topics, ",-") != topics || text.empty())
    return std::nullopt;
  const std::string list = fmt::format(",{},", topics);
  for (const char* const severity : {"critical", "error", "warning", "info", "debug"}) {
    if (!list.contains(fmt::format(",{},", severity))) continue;
    return MessageParts{.app = topics.substr(0, topics.find(',')),
                        .fields = {{.name = "topics", .value = std::string(topics)}},
                        .text = text,
                        .level = level_from_name(severity)};
  }
  return std::nullopt;
}

// `text` follows the priority, if there is one. Sets `parts` as far as the message is valid.
Result<void> parse_any_format(std::string_view text, bool has_priority, WallTime now,
                              MessageParts& parts) {
  for (const auto parse :
       {parse_meraki, parse_cisco, parse_cisco_debug, parse_firewall_pairs, parse_mikrotik}) {
    if (auto found = parse(text, now)) {
      parts = *std::move(found);
      return {};
    }
  }
  Result<void> parsed;
  if (!skip(text, "1 ")) {
    parts = parse_rfc3164(text, now);
  } else if (parsed = parse_rfc5424(text, now, parts); !parsed) {
    // Junos can put a version before a header of RFC 3164.
    MessageParts older = parse_rfc3164(text, now);
    if (!older.timestamp.written.empty() && !older.app.empty()) {
      parts = std::move(older);
      return {};
    }
  }
  // Without a priority, only a timestamp shows that the first words are a header.
  if (has_priority || parts.timestamp.reading.time || parts.timestamp.reading.as_utc) return parsed;
  parts = {};
  return fail(Errc::kInvalidArgument, "no syslog priority <0>..<191> at its start");
}

}  // namespace

Record parse_message(std::string_view message, const ParseOptions& options) {
  std::string_view text = message;
  const std::optional<unsigned> priority = take_priority(text);
  MessageParts parts;
  const Result<void> parsed = parse_any_format(text, priority.has_value(), options.now, parts);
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
  record.level = parts.level;
  if (priority) {
    record.level = storage::level_with_status(
        level_from_syslog(static_cast<std::uint8_t>(*priority % kSeverities)), parts.text);
    add("facility", kFacilityNames.at(*priority / kSeverities));
  }
  if (!record.level &&
      storage::trace_kind(parsed ? parts.text : message) != storage::TraceKind::kNone) {
    record.level = Level::kError;
  }
  add("sender", options.sender);
  if (!time || time != reading.time) add("timestamp", parts.timestamp.written);
  std::ranges::move(parts.fields, std::back_inserter(record.fields));
  if (!parsed) add(ingest::kParseErrorField, parsed.error().message());
  return record;
}

}  // namespace lignum::server::syslog
