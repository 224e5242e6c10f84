#pragma once

#include <string>
#include <string_view>

#include "net/client/logger/logger.h"
#include "net/client/logger/record_buffer.h"

namespace lignum::net {

// Appends the record as a line, or as several if a message has several and the format is kShort.
// Control characters are shown as \u001b.
void print(const DecodedLogRecord& record, LogFormat format, std::string& out);

// Appends a JSON string. Bytes that are not UTF-8 become U+FFFD.
void add_quoted(std::string_view text, std::string& out);

// Appends " name=value" as the parsers of logfmt read it. Values are quoted if necessary, with the
// escapes of JSON; what is not UTF-8 becomes U+FFFD. A name takes no quotes: characters that would
// end it become '_'.
void add_logfmt_pair(std::string_view name, std::string_view value, std::string& out);

}  // namespace lignum::net
