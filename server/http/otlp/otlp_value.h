#pragma once

// Values of OpenTelemetry (AnyValue) as text: a string as it is, bytes as base64, lists and maps as
// compact JSON.
//
// No value is refused. One that is damaged, has another form, or has more than 32 lists and maps in
// one another, is returned as it was sent: protobuf in base64, JSON as JSON.

#include <boost/json/value.hpp>
#include <string>
#include <string_view>

#include "net/wire/memory_meter.h"

namespace lignum::server::http {

// `value` is a protobuf message. Its text may be 40 times as long, and counts as scratch memory;
// it is incomplete if that is refused.
[[nodiscard]] std::string otlp_text(std::string_view value, net::MemoryMeter& memory);
// `value` is an object such as {"stringValue":"web1"}.
[[nodiscard]] std::string otlp_text(const boost::json::value& value);

}  // namespace lignum::server::http
