#include "storage/parse/json_members.h"

#include <fmt/format.h>

#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/parse_options.hpp>
#include <boost/json/string.hpp>
#include <boost/json/value.hpp>
#include <boost/system/error_code.hpp>
#include <cstddef>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "storage/text/encoding.h"
#include "storage/text/json_scanner.h"

namespace lignum::storage {

namespace {

namespace json = boost::json;

// The bytes of the string at the front of `json`, with its quotes.
std::string_view leading_string(std::string_view json) {
  std::size_t end = json.find('"', 1);
  // A string with one escaped quote, such as a JSON line in a Loki push, has them every few bytes.
  if (json[end - 1] == '\\') {
    // A quote is escaped if an odd number of backslashes precedes it.
    for (end = json.find_last_not_of('\\', end - 1) + 1; json[end] != '"'; ++end) {
      if (json[end] == '\\') ++end;
    }
  }
  return json.substr(0, end + 1);
}

std::string characters_of(std::string_view quoted) {
  if (quoted.find('\\') == std::string_view::npos) {
    return std::string(quoted.substr(1, quoted.size() - 2));
  }
  const auto escaped = with_lone_surrogates_escaped(quoted);
  if (escaped) quoted = *escaped;
  const json::value read = json::parse(json::string_view(quoted.data(), quoted.size()), {},
                                       {.allow_invalid_utf8 = true});
  const json::string& text = read.as_string();
  return {text.data(), text.size()};
}

constexpr std::size_t kUsualMembers = 16;

// The name must be between its quotes in the scanned object.
void unescape_name(JsonMember& member) {
  if (!member.name.contains('\\')) return;
  member.unescaped_name = std::make_shared<const std::string>(
      characters_of({member.name.data() - 1, member.name.size() + 2}));
  member.name = *member.unescaped_name;
}

// Returns false if the text is invalid or unusual. Boost.JSON then decides, and names the error.
template <class Member>
bool scan_object(JsonScanner& in, const Member& member) {
  in.skip_space();
  if (!in.object(0, member)) return false;
  in.skip_space();
  return in.rest().empty();
}

}  // namespace

std::string JsonMember::text() const {
  return is_text() ? characters_of(written) : std::string(written);
}

Result<json::object> parse_object(std::string_view text, JsonRules rules) {
  boost::system::error_code error;
  json::value parsed = json::parse(json::string_view(text.data(), text.size()), error, {},
                                   {.allow_invalid_utf8 = !rules.strict});
  if (error && !rules.strict) {
    if (const auto escaped = with_lone_surrogates_escaped(text))
      return parse_object(*escaped, rules);
  }
  json::object* object = error ? nullptr : parsed.if_object();
  if (object == nullptr) {
    return fail(Errc::kInvalidArgument,
                error ? "not JSON: " + error.message() : std::string("not a JSON object"));
  }
  if (rules.strict) TRY(check_names_once(text));
  return std::move(*object);
}

Result<void> check_object(std::string_view text, JsonRules rules) {
  JsonScanner in(text);
  if (!rules.strict && scan_object(in, [&in](std::string_view) { return in.value(1); })) return {};
  TRY(parse_object(text, rules));
  return {};
}

Result<std::vector<JsonMember>> checked_members(std::string_view text, JsonRules rules) {
  std::vector<JsonMember> members;
  members.reserve(text.size() < 256 ? kUsualMembers : 2 * kUsualMembers);
  JsonScanner in(text);
  std::size_t escapes = 0;
  const auto add = [&](std::string_view name) {
    const char* const begin = in.position();
    if (!in.value(1)) return false;
    JsonMember& member = members.emplace_back();
    member.name = name;
    member.written = {begin, in.position()};
    member.may_have_escapes = std::exchange(escapes, in.escapes()) != in.escapes();
    if (member.may_have_escapes) unescape_name(member);
    return true;
  };
  if (!rules.strict && scan_object(in, add)) return members;
  members = std::vector<JsonMember>();
  TRY(parse_object(text, rules));
  return json_members(text);
}

Result<void> check_names_once(std::string_view json, UniqueNames which) {
  constexpr std::size_t kShownBytesMax = 256;
  // The member names of each open object, innermost last.
  std::vector<std::set<std::string>> names;
  for (std::size_t at = 0; at < json.size(); ++at) {
    if (json[at] == '{') names.emplace_back();
    if (json[at] == '}') names.pop_back();
    if (json[at] != '"') continue;
    const std::string_view quoted = leading_string(json.substr(at));
    at += quoted.size() - 1;
    const std::size_t next = json.find_first_not_of(" \t\r\n", at + 1);
    // A string followed by a colon is a name.
    if (next == std::string_view::npos || json[next] != ':') continue;
    std::string name = characters_of(quoted);
    const bool must_be_unique =
        which == UniqueNames::kAll || strip_left(json.substr(next + 1)).starts_with('[');
    if (must_be_unique ? names.back().insert(name).second : !names.back().contains(name)) continue;
    return fail(Errc::kInvalidArgument,
                fmt::format("an object has the member '{}' more than once; rename or remove one",
                            name.substr(0, kShownBytesMax)));
  }
  return {};
}

std::vector<JsonMember> json_members(std::string_view object) {
  std::vector<JsonMember> members;
  members.reserve(kUsualMembers);
  std::string_view name;
  std::size_t begin = 0;
  std::size_t depth = 0;
  for (std::size_t at = 0; at < object.size(); ++at) {
    const char c = object[at];
    if (c == '"') {
      const std::string_view quoted = leading_string(object.substr(at));
      if (begin == 0) name = quoted;
      at += quoted.size() - 1;
      continue;
    }
    if (c == ':' && depth == 1) begin = at + 1;
    if ((c == ',' || c == '}') && depth == 1 && begin != 0) {
      members.push_back({.name = name.substr(1, name.size() - 2),
                         .written = strip(object.substr(begin, at - begin))});
      unescape_name(members.back());
      begin = 0;
    }
    if (c == '{' || c == '[') ++depth;
    if (c == '}' || c == ']') --depth;
  }
  return members;
}

}  // namespace lignum::storage
