#include "storage/columns/variable_list.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <numeric>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/columns/integer_codec.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/string_table.h"
#include "storage/columns/value_splitter.h"
#include "storage/text/encoding.h"
#include "storage/text/short_bytes.h"

namespace lignum::columns {

namespace {

using Texts = std::span<const std::string_view>;

// A numeric variable is stored as one integer, made of its last digits, and a format, which is the
// variable with a marker in place of these digits: 10.0.0.7 is 10007 in the format *.#.#.#.
constexpr char kOneDigit = '#';
// All remaining digits, without leading zeros. Only the first byte of a format can be this one.
constexpr char kLeadingDigits = '*';

constexpr std::size_t kUuidDigits = 32;
constexpr std::string_view kHexDigits = "0123456789abcdef";

struct SplitNumber {
  std::uint64_t integer = 0;
  std::string_view format;
};

// The format of the result points into `format`.
SplitNumber split_number(std::string_view variable, std::span<char> format) {
  CHECK(variable.size() <= format.size());
  std::size_t leading = variable.size();
  std::uint64_t integer = 0;
  std::uint64_t scale = 1;
  std::size_t digits = 0;
  for (std::size_t at = variable.size(); at-- > 0;) {
    const char c = variable[at];
    if (!is_digit(c) || digits == kIntegerDigitsMax) {
      format[at] = c;
      leading = at;
      continue;
    }
    integer += scale * static_cast<std::uint64_t>(c - '0');
    scale *= 10;
    ++digits;
    format[at] = kOneDigit;
  }
  std::string_view text(format.data(), variable.size());
  if (leading == 1 || (leading > 1 && variable.front() != '0')) {
    format[leading - 1] = kLeadingDigits;
    text.remove_prefix(leading - 1);
  }
  return {.integer = integer, .format = text};
}

// Writes the variable so that it ends at `end`, and returns its start.
char* format_number(std::string_view format, std::uint64_t integer, char* end) {
  const auto put_digit = [&] {
    *--end = static_cast<char>('0' + integer % 10);
    integer /= 10;
  };
  const bool has_leading = format.starts_with(kLeadingDigits);
  if (has_leading) format.remove_prefix(1);
  for (const char* at = format.data() + format.size(); at != format.data();) {
    if (*--at == kOneDigit) {
      put_digit();
    } else {
      *--end = *at;
    }
  }
  if (has_leading) {
    put_digit();
    while (integer != 0) put_digit();
  }
  return end;
}

// Returns VariableList::Format::scale.
double scale_of(std::string_view format) {
  constexpr std::size_t kFractionDigitsMax = 14;
  if (format == "*") return 1;
  if (!format.starts_with("*.") || format.size() > 2 + kFractionDigitsMax) return 0;
  double scale = 1;
  for (const char c : format.substr(2)) scale *= c == kOneDigit ? 10 : 0;
  return scale;
}

void encode_numbers(Texts entries, PartEncoder& out) {
  StringTable table;
  std::vector<std::string> formats;
  std::vector<std::uint64_t> format_codes;
  std::vector<std::uint64_t> integers;
  format_codes.reserve(entries.size());
  integers.reserve(entries.size());
  std::array<char, kNumberBytesMax> buffer{};
  std::uint32_t code = 0;
  for (const std::string_view entry : entries) {
    const auto [integer, format] = split_number(entry, buffer);
    integers.push_back(integer);
    if (formats.empty() || !equal_short(formats[code], format)) {
      code = table.find(format).value_or(static_cast<std::uint32_t>(formats.size()));
      if (code == formats.size()) table.insert(formats.emplace_back(format), code);
    }
    format_codes.push_back(code);
  }
  out.number(formats.size());
  for (const std::string& each : formats) out.text(each);
  encode_integers(format_codes, out);
  encode_integers(integers, out);
}

// Returns the total length.
std::size_t encode_lengths(Texts entries, PartEncoder& out) {
  std::vector<std::uint64_t> lengths;
  std::size_t total = 0;
  for (const std::string_view entry : entries) total += lengths.emplace_back(entry.size());
  encode_integers(lengths, out);
  return total;
}

std::byte* pack_hex_digits(std::string_view digits, std::byte* out) {
  // Only letters have bit 6. A branch would be mispredicted in random IDs.
  const auto value_of = [](char c) { return static_cast<std::byte>((c & 0xF) + 9 * (c >> 6)); };
  for (std::size_t at = 1; at < digits.size(); at += 2) {
    *out++ = value_of(digits[at - 1]) << 4U | value_of(digits[at]);
  }
  if (digits.size() % 2 != 0) *out++ = value_of(digits.back()) << 4U;
  return out;
}

// Packs two digits into each byte, and skips dashes. Each entry starts a new byte, so that the
// compressor finds repeated entries.
void encode_hex_digits(VariableKind kind, Texts entries, PartEncoder& out) {
  const bool is_uuid = kind == VariableKind::kUuid;
  std::size_t total = 0;
  for (const std::string_view entry : entries)
    total += ((is_uuid ? kUuidDigits : entry.size()) + 1) / 2;
  std::byte* at = out.extend_section(total).data();
  for (std::string_view entry : entries) {
    if (is_uuid) {
      CHECK(entry.size() == kUuidBytes);
      for (const std::size_t digits : {8U, 4U, 4U, 4U}) {
        at = pack_hex_digits(entry.substr(0, digits), at);
        entry.remove_prefix(digits + 1);
      }
    }
    at = pack_hex_digits(entry, at);
  }
}

// Writes the first `count` digits of `packed`.
void unpack_hex_digits(Bytes packed, std::size_t count, char* out) {
  static constexpr auto kPairs = [] {
    std::array<std::array<char, 2>, 256> pairs{};
    for (std::size_t byte = 0; byte < pairs.size(); ++byte) {
      pairs[byte] = {kHexDigits[byte >> 4U], kHexDigits[byte & 0xFU]};
    }
    return pairs;
  }();
  const auto pair_at = [&](std::size_t at) {
    return kPairs[std::to_integer<std::size_t>(packed[at])].data();
  };
  for (std::size_t at = 0; at < count / 2; ++at) std::memcpy(out + 2 * at, pair_at(at), 2);
  if (count % 2 != 0) out[count - 1] = *pair_at(count / 2);
}

void encode_entries(VariableKind kind, Texts entries, PartEncoder& out) {
  if (is_numeric(kind)) return encode_numbers(entries, out);
  if (kind == VariableKind::kUuid) return encode_hex_digits(kind, entries, out);
  const std::size_t total = encode_lengths(entries, out);
  if (kind == VariableKind::kHex) return encode_hex_digits(kind, entries, out);
  auto at = out.extend_section(total).begin();
  for (const std::string_view entry : entries) at = std::ranges::copy(bytes_of(entry), at).out;
}

}  // namespace

void encode_variable_list(VariableKind kind, Texts variables, PartEncoder& out) {
  CHECK(!variables.empty());
  // Codes pay off only with enough repetitions. An integer costs little more than a code.
  const DistinctTexts distinct =
      distinct_texts(variables, variables.size() / (is_numeric(kind) ? 4 : 2));
  const Texts entries = distinct.texts.empty() ? variables : Texts(distinct.texts);
  out.number(variables.size());
  out.number(entries.size());
  encode_entries(kind, entries, out);
  encode_integers(distinct.numbers, out);
}

Result<VariableList> VariableList::decode(VariableKind kind, Bytes bytes, DecodeBudget& budget) {
  PartDecoder in(bytes);
  const std::size_t variables = in.bounded<std::uint32_t>();
  const auto entries = in.bounded<std::size_t>(variables);
  if (entries == 0) return corrupt("size of a variable list");
  TRY(budget.reserve((variables + entries) * sizeof(std::uint32_t) +
                     entries * sizeof(std::uint64_t)));
  VariableList list(kind);
  if (is_numeric(kind)) {
    const std::size_t formats = in.count(entries);
    TRY(budget.reserve(formats * sizeof(Format)));
    list.formats_.resize(formats);
    list.decode_numbers(in, entries);
  } else {
    list.decode_texts(in, entries);
  }
  if (entries < variables) list.codes_ = decode_codes(in, variables, entries);
  TRY(in.finish("variable list"));
  if (is_numeric(kind)) return list;
  // A long entry can be repeated at no cost, so this bounds the size of what can be rebuilt.
  std::uint64_t text_bytes =
      list.codes_.empty()
          ? std::accumulate(list.forms_.begin(), list.forms_.end(), std::uint64_t{0})
          : 0;
  for (const std::uint32_t entry : list.codes_) text_bytes += list.forms_[entry];
  TRY(budget.reserve(text_bytes));
  return list;
}

void VariableList::decode_numbers(PartDecoder& in, std::size_t count) {
  for (Format& format : formats_) {
    format.text = in.text();
    format.scale = scale_of(format.text);
    in.require(format.text.size() <= kNumberBytesMax);
  }
  forms_ = decode_codes(in, count, formats_.size());
  integers_ = decode_integers(in, count);
}

void VariableList::decode_texts(PartDecoder& in, std::size_t count) {
  const bool is_uuid = kind_ == VariableKind::kUuid;
  forms_ = is_uuid ? std::vector<std::uint32_t>(count, kUuidBytes)
                   : decode_codes(in, count, kPartBytesMax + 1);
  integers_.resize(count);
  std::uint64_t total = 0;
  for (std::size_t i = 0; i < count; ++i) {
    integers_[i] = total;
    const std::size_t length = is_uuid ? kUuidDigits : forms_[i];
    total += is_uuid || kind_ == VariableKind::kHex ? (length + 1) / 2 : length;
  }
  stored_ = in.raw(total);
}

char* VariableList::write(std::size_t entry, char* out) const {
  const std::uint64_t integer = integers_[entry];
  if (is_numeric(kind_)) {
    const Format& format = formats_[forms_[entry]];
    if (format.text == "*") return std::to_chars(out, out + kNumberTextBytesMax, integer).ptr;
    std::array<char, kNumberTextBytesMax> buffer;
    char* const end = buffer.data() + buffer.size();
    return copy_short({format_number(format.text, integer, end), end}, out);
  }
  Bytes stored = stored_.subspan(integer);
  const std::size_t length = forms_[entry];
  if (kind_ == VariableKind::kHex) {
    unpack_hex_digits(stored, length, out);
  } else if (kind_ == VariableKind::kUuid) {
    char* group = out;
    for (const std::size_t digits : {8U, 4U, 4U, 4U, 12U}) {
      if (group != out) *group++ = '-';
      unpack_hex_digits(stored, digits, group);
      stored = stored.subspan(digits / 2);
      group += digits;
    }
  } else {
    std::ranges::copy(text_of(stored.first(length)), out);
  }
  return out + length;
}

bool VariableList::starts_with_digit(std::size_t entry) const {
  if (is_numeric(kind_)) return true;
  if (forms_[entry] == 0) return false;
  const std::byte first = stored_[integers_[entry]];
  const bool is_packed = kind_ == VariableKind::kHex || kind_ == VariableKind::kUuid;
  return is_packed ? first < std::byte{0xA0} : is_digit(static_cast<char>(first));
}

}  // namespace lignum::columns
