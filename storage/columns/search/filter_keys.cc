#include "storage/columns/search/filter_keys.h"

#include <utf8proc.h>
#include <xxhash.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <string_view>
#include <vector>

#include "raft/base/payload.h"
#include "storage/columns/bloom_filter.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/key_extractor.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/search/words.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/checksums.h"
#include "storage/format/decoded_record.h"
#include "storage/format/record.h"
#include "storage/format/record_fields.h"
#include "storage/query/condition.h"
#include "storage/query/matching.h"
#include "storage/query/phrase.h"
#include "storage/query/text_forms.h"
#include "storage/query/unicode.h"
#include "storage/text/encoding.h"

namespace lignum::columns {

namespace {

using query::Span;

// The minimum length of a key with a digit, and of one without.
constexpr std::size_t kKeyBytesMin = 5;
constexpr std::size_t kLettersMin = 3;
// The minimum length of an ID: that of the last group of a UUID.
constexpr std::size_t kIdBytesMin = 12;
// Only this much of a key is hashed.
constexpr std::size_t kKeyBytesMax = 64;
// Each key costs a search one read for every segment.
constexpr std::size_t kConditionKeysMax = 8;

std::string_view text_in(std::string_view text, Span span) {
  return text.substr(span.begin, span.end - span.begin);
}

std::size_t leading_digits(std::string_view text) {
  return static_cast<std::size_t>(std::ranges::find_if_not(text, is_digit) - text.begin());
}

bool is_long_enough(std::string_view key) {
  return key.size() >= kKeyBytesMin ||
         (key.size() >= kLettersMin && std::ranges::none_of(key, is_digit));
}

std::size_t longest_hex_run(std::string_view word) {
  std::size_t longest = 0;
  std::size_t run = 0;
  for (const char c : word) {
    // Digits have this bit already.
    run = is_hex_digit(static_cast<char>(c | 0x20)) ? run + 1 : 0;
    longest = std::max(longest, run);
  }
  return longest;
}

// A word with a digit can only be part of words that add_text_keys() measures.
bool is_id(std::string_view word) {
  return word.size() >= kIdBytesMin && longest_hex_run(word) == word.size() &&
         std::ranges::any_of(word, is_digit);
}

std::uint64_t hash_of_key(std::string_view key) {
  // The filters of version 1.0.0, which saw the JSON number 0.123450 as 0.12345, remain in use.
  if (leading_digits(key) == key.size()) key = strip_right(key, "0");
  key = key.substr(0, kKeyBytesMax);
  std::array<char, kKeyBytesMax> lowercase;
  // Digits and dots have this bit already.
  std::ranges::transform(key, lowercase.begin(),
                         [](char c) { return static_cast<char>(c | 0x20); });
  return XXH3_64bits(lowercase.data(), key.size());
}

// If the key could be the fraction of a second, such as 123456 or 123456Z, returns its bit of
// RecordKeys::omitted. Otherwise returns 0.
std::uint32_t fraction_class_of(std::string_view key) {
  constexpr std::size_t kDigitsMax = 15;
  const std::size_t digits = leading_digits(key);
  if (digits == 0 || digits > kDigitsMax) return 0;
  if (digits == key.size()) return 1U << digits;
  const bool is_utc = digits + 1 == key.size() && ascii_lower(key.back()) == 'z';
  return is_utc ? 1U << (kDigitsMax + 1 + digits) : 0;
}

// True if `text` ends like the 3:15. of 07:23:15.123456. No JSON number is preceded by that.
bool ends_with_seconds(std::string_view text) {
  constexpr std::size_t kBytes = 5;
  if (text.size() < kBytes) return false;
  const std::string_view end = text.substr(text.size() - kBytes);
  return is_digit(end[0]) && end[1] == ':' && is_digit(end[2]) && is_digit(end[3]) &&
         (end[4] == '.' || end[4] == ',');
}

// Returns the end of the word that begins at `at` if it has only lowercase letters, and else `at`.
std::size_t lowercase_word_end(std::string_view text, std::size_t at) {
  std::size_t end = at;
  while (end < text.size() && text[end] >= 'a' && text[end] <= 'z') ++end;
  return end < text.size() && is_alphanumeric(text[end]) ? at : end;
}

// Calls `visit` for each word, and for each sequence of four numbers of up to
// three digits with dots between them. Returns true if the text is ASCII, without escapes or
// colors. Words that consist of lowercase letters are passed to `visit_lowercase` instead.
template <class Visit, class VisitLowercase>
bool each_candidate(std::string_view text, const Visit& visit,
                    const VisitLowercase& visit_lowercase) {
  constexpr std::size_t kOctets = 4;
  constexpr std::size_t kOctetDigitsMax = 3;
  std::array<std::size_t, kOctets> octet_begins{};
  std::size_t octets = 0;
  std::size_t previous_end = 0;
  bool is_plain = true;
  for (std::size_t at = 0; at < text.size();) {
    if (!is_in_word(text, at)) {
      const char c = text[at++];
      is_plain = is_plain && is_ascii_byte(c) && c != '\\' && c != '\x1b';
      continue;
    }
    if (const std::size_t end = lowercase_word_end(text, at); end != at) {
      visit_lowercase(Span{.begin = at, .end = end});
      at = end;
      octets = 0;
      continue;
    }
    const Span word = word_at(text, at);
    const std::size_t length = word.end - word.begin;
    visit(word);
    if (word.begin != previous_end + 1 || text[previous_end] != '.') octets = 0;
    if (length <= kOctetDigitsMax && leading_digits(text_in(text, word)) == length) {
      octet_begins[octets++ % kOctets] = word.begin;
      if (octets >= kOctets) visit(Span{.begin = octet_begins[octets % kOctets], .end = word.end});
    } else {
      octets = 0;
    }
    previous_end = at = word.end;
  }
  return is_plain;
}

// Returns false if a query may see other words in the text than it has.
bool add_text_keys(std::string_view text, RecordKeys& keys) {
  const auto add = [&](Span span) {
    const std::string_view key = text_in(text, span);
    if (!is_long_enough(key)) return;
    if (key.size() >= kIdBytesMin && key.size() > keys.id_bytes_max &&
        longest_hex_run(key) >= kIdBytesMin) {
      keys.id_bytes_max = static_cast<std::uint32_t>(key.size());
    }
    const std::uint32_t omitted =
        ends_with_seconds(text.substr(0, span.begin)) ? fraction_class_of(key) : 0;
    keys.omitted |= omitted;
    if (omitted == 0) keys.keys.push_back(hash_of_key(key));
  };
  // Gives the same keys as `add`. Most words of free text come here, and need neither its checks
  // for numbers nor a lowercase copy.
  const auto add_lowercase = [&](Span span) {
    const std::string_view key = text_in(text, span).substr(0, kKeyBytesMax);
    if (key.size() >= kLettersMin) keys.keys.push_back(XXH3_64bits(key.data(), key.size()));
  };
  if (each_candidate(text, add, add_lowercase)) return true;
  return !text.contains('\\') && !text.contains('\x1b') && !query::may_hide_literals(text);
}

void add_record_keys(const RecordView& record, RecordKeys& keys) {
  bool complete = add_text_keys(text_of(record.value.value_or(Bytes())), keys);
  if (record.key) complete = add_text_keys(text_of(*record.key), keys) && complete;
  for (const HeaderView& header : record.headers) {
    if (!header.value || nanos_in(header)) continue;
    complete = add_text_keys(text_of(*header.value), keys) && complete;
  }
  if (complete) return;
  std::vector<FieldView> fields;
  query::each_value(as_read_record(record, fields), [&](std::string_view, std::string_view value) {
    query::each_form(value, [&](std::string_view form) { add_text_keys(form, keys); });
  });
}

struct RequiredKey {
  std::string_view text;
  // If true, it is required only in blocks that have no longer ID.
  bool may_be_part = false;
};

// Returns keys that every matching record has, unless they were omitted.
std::vector<RequiredKey> required_keys(const std::vector<query::Fragment>& fragments) {
  std::vector<RequiredKey> keys;
  for (const query::Fragment& fragment : fragments) {
    const auto add = [&](Span span) {
      const std::string_view key = text_in(fragment.text, span);
      const bool is_open = has_open_start(fragment, span) || has_open_end(fragment, span);
      if (is_open ? is_id(key) : is_long_enough(key))
        keys.push_back({.text = key, .may_be_part = is_open});
    };
    each_candidate(fragment.text, add, add);
  }
  // Longer keys are rarer.
  std::ranges::sort(keys, std::ranges::greater(),
                    [](const RequiredKey& key) { return key.text.size(); });
  keys.resize(std::min(keys.size(), kConditionKeysMax));
  return keys;
}

std::uint32_t version_with_rules(std::uint32_t rules) {
  return crc32c(bytes_of(utf8proc_unicode_version())) << 16U | rules;
}

}  // namespace

std::uint32_t keys_version() {
  // Increment when the definition of a key changes, or the words of query::each_value() or
  // query::each_form(). Then revise has_current_keys().
  constexpr std::uint32_t kRules = 2;
  return version_with_rules(kRules);
}

bool has_current_keys(const ColumnReader& reader) {
  const std::uint32_t version = reader.head().keys_version;
  if (version != version_with_rules(1)) return version == keys_version();
  // Version 1.0.0 found no members in JSON with an unpaired surrogate, so its filter lacks the
  // words that only their decoding reveals. Its other files stay in use, so that an upgrade does
  // not rewrite every segment.
  return !reader.may_have_lone_surrogates().value_or(true);
}

KeyExtractor key_extractor() {
  return {.version = keys_version(), .extract = add_record_keys, .extract_piece = add_text_keys};
}

KeyFilter::KeyFilter(const ColumnReader& reader)
    : reader_(reader), usable_(has_current_keys(reader)) {}

bool KeyFilter::may_match(const query::Node& leaf, std::uint32_t block) {
  if (!usable_) return true;
  const auto [found, is_new] = blocks_by_leaf_.try_emplace(&leaf);
  std::vector<bool>& blocks = found->second;
  if (is_new) {
    blocks = blocks_with(leaf.condition.fragments());
    if (leaf.written) {
      const std::vector<bool> in_text = blocks_with(leaf.written->fragments());
      for (std::size_t i = 0; i < blocks.size(); ++i) blocks[i] = blocks[i] || in_text[i];
    }
  }
  return blocks[block];
}

std::vector<bool> KeyFilter::blocks_with(const std::vector<query::Fragment>& fragments) {
  const Head& head = reader_.head();
  std::vector<bool> blocks(head.blocks.size(), true);
  for (const auto& [key, may_be_part] : required_keys(fragments)) {
    const std::uint64_t hash = hash_of_key(key);
    // A filter without pages has no keys.
    const auto page = reader_.body().read(
        head.filter.count == 0 ? PartLocation() : filter_page_of(hash, head.filter));
    corrupt_ = corrupt_ || !page;
    for (std::uint32_t block = 0; page && block < blocks.size(); ++block) {
      const BlockInfo& info = head.blocks[block];
      if (!info.has_keys || (info.omitted_keys & fraction_class_of(key)) != 0) continue;
      if (may_be_part && (!info.id_bytes_max || *info.id_bytes_max > key.size())) continue;
      if (page->empty() || !filter_may_contain(*page, hash, block)) blocks[block] = false;
    }
  }
  return blocks;
}

}  // namespace lignum::columns
