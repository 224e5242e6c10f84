#pragma once

// Converts OpenTelemetry values (AnyValue) to text: strings verbatim, bytes as base64, arrays and
// maps as compact JSON.
//
// No value is rejected. One that is malformed, has an unknown form, or nests more than 32 levels
// deep is returned as it was sent: protobuf in base64, JSON as JSON.

#include <boost/json/value.hpp>
#include <string>
#include <string_view>

#include "net/wire/memory_meter.h"

namespace lignum::server::http {

// `value` is an encoded protobuf AnyValue. The text may be 40 times as long, so it is charged to
// `memory` as temporary memory. If the charge is refused, the text is incomplete and memory.check()
// fails.
[[nodiscard]] std::string otlp_text(std::string_view value, net::MemoryMeter& memory);
// `value` is an object such as {"stringValue":"web1"}.
[[nodiscard]] std::string otlp_text(const boost::json::value& value);

}  // namespace lignum::server::http
