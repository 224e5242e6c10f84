#include "storage/columns/integer_codec.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <span>
#include <vector>

#include "raft/base/yield_point.h"
#include "storage/columns/part_codec.h"
#include "storage/format/record_codec.h"

namespace lignum::columns {

namespace {

// The first number of a sequence is the width in bytes, plus this for deltas.
constexpr std::uint64_t kDeltaFlag = 16;
constexpr std::size_t kEntropySamplesMax = 2048;

std::size_t width_of(std::span<const std::uint64_t> values) {
  std::uint64_t all = 0;
  for (const std::uint64_t value : values) all |= value;
  return (static_cast<std::size_t>(std::bit_width(all)) + 7) / 8;
}

// Approximates 256 * log2(value) by linear interpolation. Integer arithmetic makes the file the
// same on every platform.
std::uint64_t scaled_log2(std::uint64_t value) {
  const auto whole = static_cast<std::uint64_t>(std::bit_width(value)) - 1;
  // NOLINTNEXTLINE(clang-analyzer-core.BitwiseShift): no caller passes 0.
  return whole * 256 + ((value << 8U) >> whole) - 256;
}

// Returns the order-0 entropy of a sample of the byte planes, in units of 1/256 bit.
std::uint64_t entropy_of(std::span<const std::uint64_t> values) {
  // An odd stride does not lock onto data that alternates.
  const std::size_t stride = (values.size() / kEntropySamplesMax) | 1U;
  const std::size_t samples = (values.size() + stride - 1) / stride;
  const std::size_t width = width_of(values);
  std::uint64_t entropy = 0;
  for (std::size_t plane = 0; plane < width; ++plane) {
    std::array<std::uint32_t, 256> histogram{};
    for (std::size_t i = 0; i < values.size(); i += stride) {
      ++histogram[(values[i] >> (8 * plane)) & 0xFFU];
    }
    if (values.size() < histogram.size()) {
      // The same sum with fewer terms, for the small blocks of a node with many streams.
      for (const std::uint64_t value : values) {
        entropy += scaled_log2(samples) - scaled_log2(histogram[(value >> (8 * plane)) & 0xFFU]);
      }
      continue;
    }
    for (const std::uint32_t count : histogram) {
      if (count != 0) entropy += count * (scaled_log2(samples) - scaled_log2(count));
    }
  }
  return entropy;
}

template <class Integer>
std::vector<Integer> decode_sequence(PartDecoder& in, std::size_t count) {
  yield_point(count * sizeof(Integer));
  if (count == 0) return {};
  const std::uint64_t form = in.number();
  const std::uint64_t width = form & ~kDeltaFlag;
  const bool has_deltas = form != width;
  auto base = in.bounded<Integer>();
  in.require(width <= sizeof(Integer));
  std::vector<Integer> values(count, has_deltas ? 0 : base);
  for (std::size_t plane = 0; plane < width && in.ok(); ++plane) {
    Integer* value = values.data();
    for (const std::byte byte : in.raw(count)) {
      *value++ += std::to_integer<Integer>(byte) << (8 * plane);
    }
  }
  if (!has_deltas) return values;
  for (Integer& value : values) {
    base += (value >> 1U) ^ (0 - (value & 1U));
    value = base;
  }
  return values;
}

}  // namespace

void encode_integers(std::span<const std::uint64_t> values, PartEncoder& out) {
  yield_point(values.size_bytes());
  if (values.empty()) return;
  if (std::ranges::adjacent_find(values, std::ranges::not_equal_to()) == values.end()) {
    out.number(0);
    return out.number(values.front());
  }
  const std::uint64_t minimum = std::ranges::min(values);
  std::vector<std::uint64_t> offsets(values.size());
  std::vector<std::uint64_t> deltas(values.size());
  std::uint64_t previous = values.front();
  for (std::size_t i = 0; i < values.size(); ++i) {
    offsets[i] = values[i] - minimum;
    deltas[i] = zigzag(static_cast<std::int64_t>(values[i] - previous));
    previous = values[i];
  }
  const bool use_deltas = entropy_of(deltas) < entropy_of(offsets);
  const std::span<const std::uint64_t> stored = use_deltas ? deltas : offsets;
  const std::size_t width = width_of(stored);
  out.number(width + (use_deltas ? kDeltaFlag : 0));
  out.number(use_deltas ? values.front() : minimum);
  for (std::size_t plane = 0; plane < width; ++plane) {
    std::ranges::transform(
        stored, out.extend_section(stored.size()).begin(),
        [plane](std::uint64_t value) { return static_cast<std::byte>(value >> (8 * plane)); });
  }
}

std::vector<std::uint64_t> decode_integers(PartDecoder& in, std::size_t count) {
  return decode_sequence<std::uint64_t>(in, count);
}

std::vector<std::uint32_t> decode_codes(PartDecoder& in, std::size_t count, std::size_t limit) {
  const bool are_equal = count != 0 && PartDecoder(in).number() == 0;
  std::vector<std::uint32_t> codes = decode_sequence<std::uint32_t>(in, count);
  // Unlike a maximum, this can be vectorized with the baseline instructions of x86-64.
  std::uint32_t invalid = 0;
  for (const std::uint32_t code : std::span(codes).first(are_equal ? 1 : count))
    invalid |= code >= static_cast<std::uint32_t>(limit) ? 1U : 0U;
  in.require(invalid == 0);
  return codes;
}

void IntegerTable::encode(PartEncoder& out) const {
  for (const std::vector<std::uint64_t>& values : values_) {
    out.number(values.size());
    encode_integers(values, out);
  }
}

void IntegerTable::decode(PartDecoder& in, std::size_t values_max) {
  for (std::vector<std::uint64_t>& values : values_) {
    values = decode_integers(in, in.bounded<std::size_t>(values_max));
  }
  std::ranges::fill(taken_, 0);
}

bool IntegerTable::exhausted() const {
  return std::ranges::equal(values_, taken_, {},
                            [](const std::vector<std::uint64_t>& values) { return values.size(); });
}

}  // namespace lignum::columns
