#include "storage/columns/variable_list.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <optional>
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
// The memory that decoding needs for each variable and each entry, besides its text.
constexpr std::size_t kDecodedBytesPerItem = 12;

// Returns the integer of `variable`, and sets `format`.
std::uint64_t split_number(std::string_view variable, std::string& format) {
  format = variable;
  std::uint64_t integer = 0;
  std::uint64_t scale = 1;
  std::size_t digits = 0;
  for (std::size_t at = format.size(); at-- > 0 && digits < kIntegerDigitsMax;) {
    if (!is_digit(format[at])) continue;
    integer += scale * static_cast<std::uint64_t>(format[at] - '0');
    scale *= 10;
    ++digits;
    format[at] = kOneDigit;
  }
  const std::size_t leading = std::min(format.find_first_not_of(kOneDigit), format.size());
  if (leading == 1 || (leading > 1 && variable.front() != '0')) {
    format.replace(0, leading, 1, kLeadingDigits);
  }
  return integer;
}

// Writes the variable so that it ends at `end`, and returns its start. Writes at most
// kNumberTextBytesMax bytes.
constexpr std::size_t kNumberTextBytesMax = kNumberBytesMax + kIntegerDigitsMax + 1;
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

void encode_numbers(Texts entries, PartEncoder& out) {
  StringTable table;
  std::vector<std::string> formats;
  std::vector<std::uint64_t> format_codes;
  std::vector<std::uint64_t> integers;
  std::string format;
  std::uint32_t code = 0;
  for (const std::string_view entry : entries) {
    integers.push_back(split_number(entry, format));
    if (formats.empty() || formats[code] != format) {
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

// Packs two digits into each byte, and skips dashes. Each entry starts a new byte, so that the
// compressor finds repeated entries.
void encode_hex_digits(Texts entries, PartEncoder& out) {
  std::vector<std::byte> packed;
  for (const std::string_view entry : entries) {
    bool is_high = true;
    for (const char c : entry) {
      if (c == '-') continue;
      const auto digit = static_cast<std::byte>(is_digit(c) ? c - '0' : c - 'a' + 10);
      if (is_high) {
        packed.push_back(digit << 4U);
      } else {
        packed.back() |= digit;
      }
      is_high = !is_high;
    }
  }
  std::ranges::copy(packed, out.extend_section(packed.size()).begin());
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
  if (kind == VariableKind::kUuid) return encode_hex_digits(entries, out);
  const std::size_t total = encode_lengths(entries, out);
  if (kind == VariableKind::kHex) return encode_hex_digits(entries, out);
  auto at = out.extend_section(total).begin();
  for (const std::string_view entry : entries) at = std::ranges::copy(bytes_of(entry), at).out;
}

struct DictionaryEncoded {
  std::vector<std::string_view> entries;
  std::vector<std::uint64_t> codes;
};

// Returns nothing if the list has too few repetitions for the codes to pay off.
std::optional<DictionaryEncoded> dictionary_encode(VariableKind kind, Texts variables) {
  // An integer costs little more than a code.
  const std::size_t entries_max = variables.size() / (is_numeric(kind) ? 4 : 2);
  DictionaryEncoded encoded;
  CodeMap codes;
  for (const std::string_view variable : variables) {
    const auto [found, is_new] =
        codes.try_emplace(variable, static_cast<std::uint32_t>(codes.size()));
    if (codes.size() > entries_max) return std::nullopt;
    if (is_new) encoded.entries.push_back(variable);
    encoded.codes.push_back(found->second);
  }
  return encoded;
}

}  // namespace

void encode_variable_list(VariableKind kind, Texts variables, PartEncoder& out) {
  CHECK(!variables.empty());
  const std::optional<DictionaryEncoded> encoded = dictionary_encode(kind, variables);
  const Texts entries = encoded ? Texts(encoded->entries) : variables;
  out.number(variables.size());
  out.number(entries.size());
  encode_entries(kind, entries, out);
  if (encoded) encode_integers(encoded->codes, out);
}

Result<VariableList> VariableList::decode(VariableKind kind, Bytes bytes, DecodeBudget& budget) {
  PartDecoder in(bytes);
  const std::size_t variables = in.bounded<std::uint32_t>();
  const auto entries = in.bounded<std::size_t>(variables);
  if (entries == 0 || !budget.reserve((variables + entries) * kDecodedBytesPerItem)) {
    return corrupt("size of a variable list");
  }
  VariableList list;
  if (is_numeric(kind)) {
    list.decode_numbers(in, entries, budget);
  } else if (kind == VariableKind::kHex) {
    list.decode_hex(in, entries, budget);
  } else if (kind == VariableKind::kUuid) {
    list.decode_uuids(in, entries, budget);
  } else {
    list.decode_texts(in, entries, budget);
  }
  if (entries < variables) {
    const std::vector<std::uint64_t> codes = decode_integers(in, variables);
    in.require(std::ranges::max(codes) < entries);
    list.codes_.assign(codes.begin(), codes.end());
  }
  TRY(in.finish("variable list"));
  return list;
}

std::uint64_t VariableList::variable_bytes() const {
  if (codes_.empty()) return text_.size() - entry_count();
  std::uint64_t total = 0;
  for (const std::uint32_t code : codes_) total += entry(code).size();
  return total;
}

void VariableList::decode_numbers(PartDecoder& in, std::size_t count, DecodeBudget& budget) {
  std::vector<std::string_view> formats(in.count(count));
  for (std::string_view& format : formats) {
    format = in.text();
    in.require(format.size() <= kNumberBytesMax);
  }
  const std::vector<std::uint64_t> codes = decode_integers(in, count);
  const std::vector<std::uint64_t> integers = decode_integers(in, count);
  if (!in.require(std::ranges::max(codes) < formats.size())) return;
  starts_.reserve(count + 1);
  std::array<char, kNumberTextBytesMax + 1> buffer{};
  buffer.back() = kSeparator;
  constexpr std::size_t kNumbersPerReservation = 256;
  std::size_t reserved = 0;
  for (std::size_t i = 0; i < count; ++i) {
    const char* const begin = format_number(formats[codes[i]], integers[i], &buffer.back());
    const auto length = static_cast<std::size_t>(buffer.data() + buffer.size() - begin);
    // Asking the budget for each number would take longer than formatting it.
    if (text_.size() + length > reserved) {
      const std::size_t more = length * std::min(count - i, kNumbersPerReservation);
      if (!in.require(budget.reserve(more))) return;
      reserved += more;
    }
    text_.append(begin, length);
    starts_.push_back(static_cast<std::uint32_t>(text_.size()));
  }
}

void VariableList::decode_hex(PartDecoder& in, std::size_t count, DecodeBudget& budget) {
  const std::vector<std::uint64_t> lengths = decode_integers(in, count);
  if (!allocate(lengths, in, budget)) return;
  for (std::size_t i = 0; i < count; ++i) {
    const Bytes packed = in.raw((lengths[i] + 1) / 2);
    if (!in.ok()) return;
    unpack_hex_digits(packed, lengths[i], &text_[starts_[i]]);
  }
}

void VariableList::decode_uuids(PartDecoder& in, std::size_t count, DecodeBudget& budget) {
  if (!allocate(std::vector<std::uint64_t>(count, kUuidBytes), in, budget)) return;
  for (std::size_t i = 0; i < count; ++i) {
    const Bytes packed = in.raw(kUuidDigits / 2);
    if (!in.ok()) return;
    std::array<char, kUuidDigits> digits{};
    unpack_hex_digits(packed, digits.size(), digits.data());
    char* const entry = &text_[starts_[i]];
    for (std::size_t at = 0, digit = 0; at < kUuidBytes; ++at) {
      entry[at] = is_uuid_dash(at) ? '-' : digits[digit++];
    }
  }
}

void VariableList::decode_texts(PartDecoder& in, std::size_t count, DecodeBudget& budget) {
  const std::vector<std::uint64_t> lengths = decode_integers(in, count);
  if (!allocate(lengths, in, budget)) return;
  for (std::size_t i = 0; i < count; ++i) {
    std::ranges::copy(text_of(in.raw(lengths[i])), &text_[starts_[i]]);
  }
}

bool VariableList::allocate(std::span<const std::uint64_t> lengths, PartDecoder& in,
                            DecodeBudget& budget) {
  std::uint64_t total = 0;
  for (const std::uint64_t length : lengths) {
    if (!in.require(length <= kPartBytesMax)) return false;
    total += length + 1;
  }
  if (!in.require(budget.reserve(total))) return false;
  starts_.reserve(lengths.size() + 1);
  for (const std::uint64_t length : lengths) {
    starts_.push_back(static_cast<std::uint32_t>(starts_.back() + length + 1));
  }
  text_.assign(starts_.back(), kSeparator);
  return true;
}

}  // namespace lignum::columns
