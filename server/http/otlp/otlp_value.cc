#include "server/http/otlp/otlp_value.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <bit>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "net/wire/memory_meter.h"
#include "server/http/json_body.h"
#include "server/http/proto_reader.h"
#include "storage/text/encoding.h"
#include "storage/text/utf8.h"

namespace lignum::server::http {

namespace {

namespace json = boost::json;

constexpr std::size_t kDepthMax = 32;

// Field numbers of AnyValue.
enum ValueKind : std::uint8_t {
  kNothing = 0,
  kString = 1,
  kBool = 2,
  kInt = 3,
  kDouble = 4,
  kArray = 5,
  kMap = 6,
  kBytes = 7,
};

// The field that an AnyValue has. If it has several, the last one counts, as for every oneof.
struct WireValue {
  int kind = kNothing;
  std::uint64_t number = 0;
  std::string_view bytes;
  bool corrupt = false;

  explicit WireValue(std::string_view value) {
    ProtoReader in(value);
    while (in.next()) {
      kind = in.field();
      number = in.number();
      bytes = in.bytes();
    }
    corrupt = in.corrupt() || kind > kBytes;
  }
};

std::string number_text(const WireValue& value) {
  if (value.kind == kBool) return value.number == 0 ? "false" : "true";
  if (value.kind == kInt) return fmt::format("{}", std::bit_cast<std::int64_t>(value.number));
  return fmt::format("{}", std::bit_cast<double>(value.number));
}

// Writes an AnyValue in protobuf as JSON.
class WireValueWriter {
 public:
  explicit WireValueWriter(net::MemoryMeter& memory) : memory_(memory) {}

  std::string text_of(std::string_view bytes) && {
    append_value(bytes, 0);
    return std::move(out_);
  }

 private:
  [[nodiscard]] bool has_capacity(std::size_t more) {
    return memory_.scratch(2 * (out_.size() + more)).has_value();
  }

  void append_text(std::string_view text) {
    if (has_capacity(escaped_size(text))) append_json(text, out_);
  }

  void append_base64(std::string_view bytes) {
    if (has_capacity(2 * bytes.size())) append_json(encode_base64(bytes), out_);
  }

  void append_array(std::string_view array, std::size_t depth) {
    out_ += '[';
    ProtoReader in(array);
    for (bool first = true; has_capacity(0) && in.next(); first = false) {
      if (!first) out_ += ',';
      append_value(in.bytes(), depth);
    }
    if (in.corrupt()) {
      if (!out_.ends_with('[')) out_ += ',';
      append_base64(array);
    }
    out_ += ']';
  }

  void append_map(std::string_view map, std::size_t depth) {
    out_ += '{';
    ProtoReader in(map);
    for (bool first = true; has_capacity(0) && in.next(); first = false) {
      std::string_view name;
      std::string_view value;
      ProtoReader pair(in.bytes());
      while (pair.next()) (pair.field() == 1 ? name : value) = pair.bytes();
      if (!first) out_ += ',';
      append_text(name);
      out_ += ':';
      append_value(value, depth);
    }
    if (in.corrupt()) {
      out_ += out_.ends_with('{') ? "\"undecodable\":" : ",\"undecodable\":";
      append_base64(map);
    }
    out_ += '}';
  }

  void append_value(std::string_view bytes, std::size_t depth) {
    const WireValue value(bytes);
    const bool nested = value.kind == kArray || value.kind == kMap;
    if (value.corrupt || (nested && depth == kDepthMax)) {
      append_base64(bytes);
    } else if (value.kind == kNothing) {
      out_ += "null";
    } else if (value.kind == kString) {
      append_text(value.bytes);
    } else if (value.kind == kBytes) {
      append_base64(value.bytes);
    } else if (value.kind == kArray) {
      append_array(value.bytes, depth + 1);
    } else if (value.kind == kMap) {
      append_map(value.bytes, depth + 1);
    } else if (value.kind == kDouble && !std::isfinite(std::bit_cast<double>(value.number))) {
      append_text(number_text(value));
    } else {
      out_ += number_text(value);
    }
  }

  net::MemoryMeter& memory_;
  std::string out_;
};

// ---------------------------------------------------------------- JSON

int kind_of(std::string_view member) {
  constexpr std::array<std::pair<std::string_view, ValueKind>, 14> kNames = {
      {{"stringValue", kString},
       {"string_value", kString},
       {"boolValue", kBool},
       {"bool_value", kBool},
       {"intValue", kInt},
       {"int_value", kInt},
       {"doubleValue", kDouble},
       {"double_value", kDouble},
       {"arrayValue", kArray},
       {"array_value", kArray},
       {"kvlistValue", kMap},
       {"kvlist_value", kMap},
       {"bytesValue", kBytes},
       {"bytes_value", kBytes}}};
  const auto* const found = std::ranges::find(kNames, member, &decltype(kNames)::value_type::first);
  return found == kNames.end() ? kNothing : found->second;
}

// The member that an AnyValue has.
struct JsonValue {
  int kind = kNothing;
  const json::value* value = nullptr;
  // True if this is not an AnyValue, or it has more than one member.
  bool odd = false;

  explicit JsonValue(const json::value& any) : odd(!any.is_object() && !any.is_null()) {
    if (!any.is_object()) return;
    for (const auto& member : any.get_object()) {
      if (member.value().is_null()) continue;
      odd = odd || value != nullptr;
      value = &member.value();
      kind = kind_of({member.key().data(), member.key().size()});
      odd = odd || kind == kNothing;
    }
  }
};

// The list in {"values":[...]}. Nothing if the value has another form.
std::optional<std::span<const json::value>> values_of(const json::value& holder) {
  if (!has_only(holder, {"values"})) return std::nullopt;
  const json::value* const list = find_member(holder, {"values"});
  if (list == nullptr || list->is_null()) return std::span<const json::value>();
  if (!list->is_array()) return std::nullopt;
  return std::span<const json::value>(list->get_array());
}

void append_value(const json::value& value, std::size_t depth, std::string& out);

void append_array(std::span<const json::value> array, std::size_t depth, std::string& out) {
  out += '[';
  bool first = true;
  for (const json::value& element : array) {
    if (!first) out += ',';
    first = false;
    append_value(element, depth, out);
  }
  out += ']';
}

void append_map(std::span<const json::value> map, std::size_t depth, std::string& out) {
  out += '{';
  bool first = true;
  for (const json::value& pair : map) {
    const json::value* const name = find_member(pair, {"key"});
    const json::value* const value = find_member(pair, {"value"});
    if (!first) out += ',';
    first = false;
    append_json(name == nullptr ? "" : text_of(*name), out);
    out += ':';
    if (value == nullptr) {
      out += "null";
    } else {
      append_value(*value, depth, out);
    }
  }
  out += '}';
}

void append_value(const json::value& value, std::size_t depth, std::string& out) {
  const JsonValue found(value);
  const bool nested = found.kind == kArray || found.kind == kMap;
  const auto values =
      nested && !found.odd && depth < kDepthMax ? values_of(*found.value) : std::nullopt;
  const auto is_pair = [](const json::value& pair) { return has_only(pair, {"key", "value"}); };
  if (values && found.kind == kArray) return append_array(*values, depth + 1, out);
  if (values && std::ranges::all_of(*values, is_pair)) return append_map(*values, depth + 1, out);
  if (found.odd || nested) {
    out += json::serialize(value);
  } else if (found.kind == kNothing) {
    out += "null";
  } else if (found.kind == kString || found.kind == kBytes) {
    append_json(text_of(*found.value), out);
  } else if (const auto number = found.kind == kInt ? integer_of(found.value) : std::nullopt) {
    // 64-bit numbers are written as strings.
    out += fmt::format("{}", *number);
  } else {
    out += found.value->is_double() ? text_of(*found.value) : json::serialize(*found.value);
  }
}

}  // namespace

std::string otlp_text(std::string_view bytes, net::MemoryMeter& memory) {
  if (!memory.scratch(2 * bytes.size())) return "";
  const WireValue value(bytes);
  if (value.corrupt) return encode_base64(bytes);
  switch (value.kind) {
    case kNothing:
      return "";
    case kString:
      return std::string(value.bytes);
    case kBytes:
      return encode_base64(value.bytes);
    case kArray:
    case kMap:
      return WireValueWriter(memory).text_of(bytes);
    default:
      return number_text(value);
  }
}

std::string otlp_text(const json::value& value) {
  const JsonValue found(value);
  if (found.odd) return text_of(value);
  if (found.kind == kNothing) return "";
  if (found.kind != kArray && found.kind != kMap) return text_of(*found.value);
  std::string out;
  append_value(value, 0, out);
  return out;
}

}  // namespace lignum::server::http
