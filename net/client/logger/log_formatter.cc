#include "net/client/logger/log_formatter.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <ctime>
#include <iterator>
#include <string>
#include <string_view>

#include "net/client/client.h"
#include "net/client/logger/log_record_encoding.h"
#include "net/client/logger/logger.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/text/encoding.h"
#include "storage/text/utf8.h"

namespace lignum::net {

namespace {

bool is_control(char character) {
  return static_cast<unsigned char>(character) < ' ' || character == '\x7F';
}

std::tm calendar(std::time_t seconds, LogFormat format) {
  std::tm time{};
  if (format == LogFormat::kShort) {
    ::localtime_r(&seconds, &time);
  } else {
    ::gmtime_r(&seconds, &time);
  }
  return time;
}

void add_time(TimeMs moment, LogFormat format, std::string& out) {
  const TimeMs milliseconds = ((moment % 1000) + 1000) % 1000;
  const std::tm time = calendar((moment - milliseconds) / 1000, format);
  const bool local = format == LogFormat::kShort;
  fmt::format_to(std::back_inserter(out), "{:04}-{:02}-{:02}{}{:02}:{:02}:{:02}.{:03}{}",
                 time.tm_year + 1900, time.tm_mon + 1, time.tm_mday, local ? ' ' : 'T',
                 time.tm_hour, time.tm_min, time.tm_sec, milliseconds, local ? "" : "Z");
}

// Renames a field that collides with a built-in key.
std::string free_name(std::string_view name) {
  const bool taken = name == "time" || name == "msg";
  return std::string(name) + (taken ? "_" : "");
}

void print_short(const DecodedLogRecord& record, std::string& out) {
  add_time(record.time, LogFormat::kShort, out);
  fmt::format_to(std::back_inserter(out), " {:<5} ", level_name(record.level));
  for (const char character : record.text) {
    if (is_control(character) && character != '\n' && character != '\t') {
      append_json_escape(character, out, JsonStyle::kLogLine);
    } else {
      out += character;
    }
  }
  for (const FieldView& field : record.fields) add_logfmt_pair(field.name, field.value, out);
}

void print_logfmt(const DecodedLogRecord& record, std::string& out) {
  out += "time=";
  add_time(record.time, LogFormat::kLogfmt, out);
  add_logfmt_pair("level", level_name(record.level), out);
  add_logfmt_pair("msg", record.text, out);
  for (const FieldView& field : record.fields)
    add_logfmt_pair(free_name(field.name), field.value, out);
}

// A repeated field becomes an array, because many parsers reject or drop duplicate names.
void add_member(const DecodedLogRecord& record, std::size_t index, std::string& out) {
  const std::string_view name = record.fields[index].name;
  const auto same = [&](const FieldView& field) { return field.name == name; };
  const auto own = record.fields.begin() + static_cast<std::ptrdiff_t>(index);
  if (std::any_of(record.fields.begin(), own, same)) return;
  const bool repeated = std::any_of(own + 1, record.fields.end(), same);
  out += ',';
  add_quoted(free_name(name), out);
  out += repeated ? ":[" : ":";
  for (std::size_t i = index; i < record.fields.size(); ++i) {
    if (!same(record.fields[i])) continue;
    if (i > index) out += ',';
    if (record.bare[i]) {
      out += record.fields[i].value;
    } else {
      add_quoted(record.fields[i].value, out);
    }
    if (!repeated) break;
  }
  if (repeated) out += ']';
}

void print_json(const DecodedLogRecord& record, std::string& out) {
  out += R"({"time":")";
  add_time(record.time, LogFormat::kJson, out);
  fmt::format_to(std::back_inserter(out), R"(","level":"{}","msg":)", level_name(record.level));
  add_quoted(record.text, out);
  for (std::size_t i = 0; i < record.fields.size(); ++i) add_member(record, i, out);
  out += '}';
}

}  // namespace

void add_quoted(std::string_view text, std::string& out) {
  append_json(text, out, JsonStyle::kLogLine);
}

void add_logfmt_pair(std::string_view name, std::string_view value, std::string& out) {
  const auto ends_word = [](char character) {
    return character == ' ' || character == '"' || character == '=' || is_control(character);
  };
  out += ' ';
  if (name.empty()) out += '_';
  while (!name.empty()) {
    const std::size_t bytes = character_bytes(name);
    out += bytes == 0 || ends_word(name.front()) ? std::string_view("_") : name.substr(0, bytes);
    name.remove_prefix(std::max<std::size_t>(bytes, 1));
  }
  out += '=';
  bool is_word = !value.empty();
  for (std::string_view rest = value; is_word && !rest.empty();) {
    const std::size_t bytes = character_bytes(rest);
    is_word = bytes > 0 && !ends_word(rest.front());
    rest.remove_prefix(bytes);
  }
  if (is_word) {
    out += value;
  } else {
    add_quoted(value, out);
  }
}

void print(const DecodedLogRecord& record, LogFormat format, std::string& out) {
  switch (format) {
    case LogFormat::kShort:
      print_short(record, out);
      break;
    case LogFormat::kLogfmt:
      print_logfmt(record, out);
      break;
    case LogFormat::kJson:
      print_json(record, out);
      break;
  }
  out += '\n';
}

}  // namespace lignum::net
