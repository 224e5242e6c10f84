#include "server/base/pending_request_counts.h"

#include <array>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include <fmt/format.h>

namespace lignum::server {

std::string describe(const PendingRequestCounts& work) {
  const std::array<std::pair<std::string_view, std::uint64_t>, 10> parts = {
      {{"callers await entries", work.entries_awaited},
       {"reads unconfirmed", work.reads_unconfirmed},
       {"reads parked", work.reads_parked},
       {"appends queued", work.appends_queued},
       {"queued bytes", work.queued_bytes},
       {"batches in flight", work.in_flight},
       {"incoming bytes", work.incoming_bytes},
       {"uncommitted bytes", work.uncommitted_bytes},
       {"unanswered bytes", work.unanswered_bytes},
       {"clients await producer ids", work.producers_waiting}}};
  std::string text;
  for (const auto& [name, count] : parts) {
    if (count > 0) text += fmt::format("{}{} {}", text.empty() ? "" : ", ", count, name);
  }
  return text;
}

}  // namespace lignum::server
