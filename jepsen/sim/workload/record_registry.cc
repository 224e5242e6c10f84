#include "jepsen/sim/workload/record_registry.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "jepsen/check/history.h"
#include "net/client/client.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/byte_order.h"
#include "storage/format/level.h"

namespace lignum::jepsen {

namespace {

// Padding, eight bytes at a time, which every codec can compress.
class Filling {
 public:
  explicit Filling(Value value)
      : word_((std::uint64_t{value.client()} << 42 ^ value.sequence()) * 0x9E3779B97F4A7C15ULL) {}
  std::uint64_t next() {
    word_ = word_ * 0xD1342543DE82EF95ULL + 1;
    return word_ >> 56;
  }

 private:
  std::uint64_t word_;
};

}  // namespace

std::vector<std::byte> record_bytes(Value value, std::size_t bytes) {
  std::vector<std::byte> made(std::max(bytes, kValueBytesMin));
  store_le<std::uint32_t>(made, 0, value.client());
  store_le<std::uint64_t>(made, 4, value.sequence());
  Filling filling(value);
  for (std::size_t at = kValueBytesMin; at < made.size(); at += sizeof(std::uint64_t)) {
    const std::uint64_t word = filling.next();
    std::memcpy(made.data() + at, &word, std::min(sizeof(word), made.size() - at));
  }
  return made;
}

Value value_of(Bytes bytes) {
  if (bytes.size() < kValueBytesMin) return Value::unreadable();
  const auto client = load_le<std::uint32_t>(bytes);
  const auto sequence = load_le<std::uint64_t>(bytes, 4);
  if (client >= kHistoryClientsMax - 1 || sequence > Value::kSequenceMax) {
    return Value::unreadable();
  }
  const Value value(client, sequence);
  Filling filling(value);
  for (std::size_t at = kValueBytesMin; at < bytes.size(); at += sizeof(std::uint64_t)) {
    const std::uint64_t word = filling.next();
    if (std::memcmp(bytes.data() + at, &word, std::min(sizeof(word), bytes.size() - at)) != 0) {
      return Value::unreadable();
    }
  }
  return value;
}

namespace {

// FNV-1a, with the length before each part.
class Rest {
 public:
  void add(std::uint64_t number) {
    for (int i = 0; i < 8; ++i, number >>= 8) take(static_cast<std::uint8_t>(number));
  }
  void add(Bytes bytes) {
    add(bytes.size());
    for (const std::byte byte : bytes) take(std::to_integer<std::uint8_t>(byte));
  }
  void add(std::string_view text) { add(std::as_bytes(std::span(text))); }
  [[nodiscard]] std::uint64_t hash() const { return hash_; }

 private:
  void take(std::uint8_t byte) { hash_ = (hash_ ^ byte) * 0x100000001B3ULL; }
  std::uint64_t hash_ = 0xCBF29CE484222325ULL;
};

template <class AnyRecord>
std::uint64_t rest_of(const AnyRecord& record) {
  Rest rest;
  rest.add(std::uint64_t{level_bit(record.level)});
  if (record.key) rest.add(Bytes(*record.key));
  for (const auto& field : record.fields) {
    rest.add(std::string_view(field.name));
    rest.add(std::string_view(field.value));
  }
  return rest.hash();
}

}  // namespace

void RecordRegistry::note(Value value, const Record& record) {
  metadata_hashes_[value] = rest_of(record);
}

void RecordRegistry::note(const AppendAck& ack, std::uint32_t count) {
  Offset& end = ends_[{.stream = ack.stream, .shard = ack.shard}];
  end = std::max(end, ack.offset + count);
  if (times_.size() < kTimesMax) {
    times_.push_back(ack.append_time);
  } else {
    times_[next_time_++ % kTimesMax] = ack.append_time;
  }
}

bool RecordRegistry::matches(Value value, const ReadRecord& record) const {
  const auto known = metadata_hashes_.find(value);
  return known != metadata_hashes_.end() && known->second == rest_of(record);
}

std::optional<WallTime> RecordRegistry::draw_time(Random& random) const {
  if (times_.empty()) return std::nullopt;
  const WallTime time = times_[random.below(times_.size())];
  return time + Duration(static_cast<std::int64_t>(random.below(3)) - 1);
}

}  // namespace lignum::jepsen
