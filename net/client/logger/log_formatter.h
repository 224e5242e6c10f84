#pragma once

// Formats the records of Logger for stderr: in the short human-readable format, as logfmt or as
// JSON. LogFormat in logger.h shows an example of each.

#include <string>
#include <string_view>

#include "net/client/logger/log_record_encoding.h"
#include "net/client/logger/logger.h"

namespace lignum::net {

// Appends the record to `out` as one line, or as several for a multiline message in kShort format.
// Control characters are escaped, as in \u001b.
void print(const DecodedLogRecord& record, LogFormat format, std::string& out);

// Appends a JSON string. Bytes that are not UTF-8 become U+FFFD.
void add_quoted(std::string_view text, std::string& out);

// Appends " name=value" in logfmt. Values are quoted if necessary, with JSON escapes, and invalid
// UTF-8 becomes U+FFFD. Names cannot be quoted, so characters that would terminate one become '_'.
void add_logfmt_pair(std::string_view name, std::string_view value, std::string& out);

}  // namespace lignum::net
