// Tests that an event stream can be interrupted after any event and resumed from the last event ID.

#include "server/http/api/read_records.h"

#include <gtest/gtest.h>
#include <sys/socket.h>
#include <sys/types.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/tail_cursor.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/http/exchange.h"
#include "server/http/request.h"

namespace lignum::server::http::record_sender_test {
namespace {

constexpr ShardKey kShard{.stream = StreamId(7), .shard = ShardNumber(0)};
constexpr std::uint64_t kEnd = 12;
// Missing offset ranges, as [from, to).
constexpr std::array<std::pair<std::uint64_t, std::uint64_t>, 3> kGaps = {{{2, 5}, {7, 8}, {8, 9}}};

// A tail of a shard with kGaps. It reports Idle once before each offset whose bit is set in
// `pauses`.
class TailWithGaps final : public Tail {
 public:
  TailWithGaps(std::uint64_t next, unsigned pauses) : next_(next), pauses_(pauses) {}

  Result<Item> next(std::chrono::milliseconds /*wait*/) override {
    if (next_ == kEnd) return Item(End{});
    if (!std::exchange(paused_, true) && (pauses_ >> next_ & 1U) != 0) return Item(Idle{});
    paused_ = false;
    for (const auto& [from, to] : kGaps) {
      if (from != next_) continue;
      next_ = to;
      return Item(Gap{.stream = "app",
                      .stream_id = kShard.stream,
                      .shard = kShard.shard,
                      .from = Offset(from),
                      .to = Offset(to)});
    }
    return Item(ReadRecord{.stream = "app",
                           .stream_id = kShard.stream,
                           .shard = kShard.shard,
                           .offset = Offset(next_++),
                           .key = std::nullopt,
                           .value = {},
                           .level = std::nullopt,
                           .fields = {}});
  }
  [[nodiscard]] std::string cursor() const override {
    return net::format_cursor({{kShard, {.offset = Offset(next_)}}});
  }
  void stop() override {}

 private:
  std::uint64_t next_;
  const unsigned pauses_;
  bool paused_ = false;
};

struct Event {
  // The items that the event delivers: "5" for a record, "2-5" for a gap.
  std::vector<std::string> items;
  std::string id;
};

std::uint64_t number_after(std::string_view text, std::string_view name) {
  return std::stoull(std::string(text.substr(text.find(name) + name.size())));
}

std::vector<Event> events_from(std::uint64_t next, unsigned pauses) {
  std::array<int, 2> sockets{};
  EXPECT_EQ(::socketpair(AF_UNIX, SOCK_STREAM, 0, sockets.data()), 0);
  const std::atomic<bool> stopping = false;
  Exchange exchange(sockets[0], Request(), {.chunks = false}, stopping);
  TailWithGaps tail(next, pauses);
  RecordSender(exchange, tail, {.events = true}).run();
  ::close(sockets[0]);
  std::string text;
  std::array<char, 4096> buffer{};
  for (ssize_t got = 0; (got = ::read(sockets[1], buffer.data(), buffer.size())) > 0;) {
    text.append(buffer.data(), static_cast<std::size_t>(got));
  }
  ::close(sockets[1]);
  std::string_view rest = std::string_view(text).substr(text.find("\r\n\r\n") + 4);
  std::vector<Event> events(1);
  while (!rest.empty()) {
    const std::string_view line = rest.substr(0, rest.find('\n'));
    rest.remove_prefix(line.size() + 1);
    if (line.starts_with("id: ")) events.back().id = line.substr(4);
    if (line.starts_with("data: ") && line.contains("\"to\":")) {
      events.back().items.push_back(std::to_string(number_after(line, "\"from\":")) + '-' +
                                    std::to_string(number_after(line, "\"to\":")));
    } else if (line.starts_with("data: ")) {
      events.back().items.push_back(std::to_string(number_after(line, "\"offset\":")));
    }
    if (line.empty()) events.emplace_back();
  }
  events.pop_back();
  return events;
}

std::vector<std::string> items_of(const std::vector<Event>& events) {
  std::vector<std::string> items;
  for (const Event& event : events) {
    items.insert(items.end(), event.items.begin(), event.items.end());
  }
  return items;
}

TEST(RecordSender, ResumesAtEveryIdWithoutLossOrDuplicates) {
  const std::vector<std::string> all = {"0", "1", "2-5", "5", "6", "7-8", "8-9", "9", "10", "11"};
  for (unsigned pauses = 0; pauses < 1U << kEnd; pauses += 37) {
    const std::vector<Event> events = events_from(0, pauses);
    ASSERT_EQ(items_of(events), all) << pauses;
    std::vector<std::string> seen;
    for (const Event& event : events) {
      seen.insert(seen.end(), event.items.begin(), event.items.end());
      const auto place = net::parse_cursor(event.id);
      ASSERT_TRUE(place) << event.id;
      std::vector<std::string> joined = seen;
      const auto resumed = items_of(events_from(place->at(kShard).offset.value(), 0));
      joined.insert(joined.end(), resumed.begin(), resumed.end());
      ASSERT_EQ(joined, all) << "cut after " << seen.size() << " items, pauses " << pauses;
    }
  }
}

}  // namespace
}  // namespace lignum::server::http::record_sender_test
