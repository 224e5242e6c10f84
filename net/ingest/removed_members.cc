#include "net/ingest/removed_members.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/ingest/ingest_rules.h"
#include "net/ingest/record_builder.h"
#include "net/ingest/record_parser.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "storage/parse/json_members.h"
#include "storage/parse/line_parser.h"
#include "storage/query/condition.h"
#include "storage/query/mask.h"
#include "storage/text/encoding.h"

namespace lignum::ingest {

namespace {

// Returns the length of the value at the start of `text`, which need not be valid JSON.
std::size_t lenient_value_bytes(std::string_view text) {
  std::size_t depth = 0;
  char quote = 0;
  for (std::size_t at = 0; at < text.size(); ++at) {
    const char c = text[at];
    if (c == '\\') {
      ++at;
    } else if (quote != 0) {
      if (c == quote) quote = 0;
    } else if (c == '"' || c == '\'') {
      quote = c;
    } else if (c == '{' || c == '[') {
      ++depth;
    } else if (depth == 0 && (c == ',' || c == '}' || c == ']')) {
      return at;
    } else if (c == '}' || c == ']') {
      --depth;
    }
  }
  return text.size();
}

// Returns the name, with or without quotes, that precedes a colon at the end of `text`.
std::string_view lenient_name(std::string_view text) {
  text = strip(text);
  const bool is_quoted = text.ends_with('"') || text.ends_with('\'');
  if (is_quoted) text.remove_suffix(1);
  return text.substr(text.find_last_of(is_quoted ? "\"'" : "{, \t\n") + 1);
}

// True if `name`, a part of `text`, has a quote or stands where an object has its unquoted names.
bool is_member_name(std::string_view text, std::string_view name, bool has_object) {
  const std::string_view after(name.end(), text.end());
  if (after.starts_with('"') || after.starts_with('\'')) return true;
  const std::string_view before = strip(std::string_view(text.begin(), name.begin()));
  return has_object && (before.ends_with('{') || before.ends_with(','));
}

// Copies one text, with the values of the removed members masked.
class MemberMasker {
 public:
  MemberMasker(const IngestRules::Rule& rule, std::string_view text) : rule_(rule), rest_(text) {}

  // `prefix` precedes the names of the members. It is empty or ends with a dot.
  std::string run(std::string_view prefix) && {
    if (const auto members = storage::checked_members(rest_)) {
      mask_members(*members, prefix);
    } else {
      mask_malformed();
    }
    return out_.append(rest_);
  }

 private:
  // `value` is a part of rest_.
  void mask(std::string_view value) {
    out_.append(rest_.begin(), value.begin());
    out_ += fmt::format("\"{}\"", query::Mask::kReplacement);
    rest_ = {value.end(), rest_.end()};
  }

  // checked_members() has limited the depth.
  void mask_members(std::span<const storage::JsonMember> members, std::string_view prefix) {
    // Otherwise the time would be the product of a name's length and the number of its members.
    constexpr std::size_t kPrefixBytesMax = 256;
    prefix.remove_prefix(prefix.size() - std::min(prefix.size(), kPrefixBytesMax));
    for (const storage::JsonMember& member : members) {
      const std::string name = std::string(prefix).append(member.name);
      if (rule_.removes(name)) {
        mask(member.written);
      } else if (member.written.starts_with('{')) {
        mask_members(storage::json_members(member.written), name + ".");
      }
    }
  }

  // Neither the quotes nor the nesting can be trusted, so every colon may follow a name, and only
  // the last part of a removed name is compared.
  void mask_malformed() {
    const bool has_object = rest_.contains('{');
    for (std::string_view text = rest_; text.contains(':');) {
      const std::size_t colon = text.find(':');
      const std::string_view name = lenient_name(text.substr(0, colon));
      // Plain text gets here too, and "no route to host: ..." must not lose its remainder.
      const bool is_member = !name.empty() && is_member_name(text, name, has_object);
      text.remove_prefix(colon + 1);
      if (!is_member) continue;
      const auto ends_with_name = [name](std::string_view removed) {
        return !removed.empty() && removed.substr(removed.rfind('.') + 1) == name;
      };
      if (!rule_.removes(name) &&
          std::ranges::none_of(rule_.removed, ends_with_name, &query::Condition::exact_text))
        continue;
      mask(text.substr(0, lenient_value_bytes(text)));
      text = rest_;
    }
  }

  const IngestRules::Rule& rule_;
  std::string_view rest_;
  std::string out_;
};

}  // namespace

Result<void> mask_removed_members(const IngestRules::Rule& rule, Record& record,
                                  net::MemoryMeter& memory) {
  if (rule.removed.empty()) return {};
  const std::size_t record_bytes = quota_bytes(record);
  const auto masked = [&](std::string_view text, std::string_view prefix) -> Result<std::string> {
    TRY(memory.scratch(2 * record_bytes + storage::parser_bytes(text) + 4 * text.size()));
    return MemberMasker(rule, text).run(prefix);
  };
  const std::string_view message(reinterpret_cast<const char*>(record.value.data()),
                                 record.value.size());
  // A document that its input could not parse may begin with anything.
  if (strip(message).starts_with('{') ||
      std::ranges::count(record.fields, kParseErrorField, &Field::name) > 0) {
    TRY_ASSIGN(text, masked(message, ""));
    record.value = to_bytes(text);
  }
  for (Field& field : record.fields) {
    if (!field.value.starts_with('{')) continue;
    TRY_ASSIGN(text, masked(field.value, field.name + "."));
    field.value.swap(text);
  }
  return {};
}

}  // namespace lignum::ingest
