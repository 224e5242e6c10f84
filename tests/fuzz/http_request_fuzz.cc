// Fuzzes the parsing of HTTP request targets, credentials and bodies. The input is the target,
// which is also used as the Authorization header, then a NUL byte, then the body.

#include <algorithm>
#include <cstddef>
#include <string_view>

#include "net/wire/memory_meter.h"
#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "server/http/api/json_record_input.h"
#include "server/http/api/read_records.h"
#include "server/http/authenticator.h"
#include "server/http/request.h"
#include "tests/fuzz/fuzz.h"

namespace lignum::fuzz::http_request_fuzz {

FUZZ_TARGET(http_request, bytes) {
  using namespace server::http;
  constexpr std::size_t kBodyMax = std::size_t{1} << 20;
  const std::string_view text = text_of(bytes);
  const std::string_view target = text.substr(0, text.find('\0'));
  const std::string_view body = text.substr(std::min(text.size(), target.size() + 1));
  Request request;
  request.method = "GET";
  if (set_target(request, target) && request.path.size() > 2) {
    static_cast<void>(parse_record_selection(request, net::MemoryMeter::unlimited()));
  }
  static_cast<void>(login_of(target));
  visit_json_items(body, [body](std::string_view item) {
    CHECK(!item.empty() && body.contains(item));
    return true;
  });
  request.headers = {{"content-encoding", "gzip"}};
  request.body = body;
  Content decoded(net::MemoryMeter::unlimited());
  const auto content = decoded.decode(request, kBodyMax);
  CHECK(!content || content->size() <= kBodyMax);
}

}  // namespace lignum::fuzz::http_request_fuzz
