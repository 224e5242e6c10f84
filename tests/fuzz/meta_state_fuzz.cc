// Fuzzes the metadata state machine with corrupt key-value pairs and commands. It must accept or
// reject them, and the state that it saves must load again.

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/access/access_table.h"
#include "server/state/meta/meta_state.h"
#include "server/state/meta/user_table.h"
#include "tests/fuzz/fuzz.h"

namespace lignum::fuzz::meta_state_fuzz {

namespace {

using Pairs = std::vector<std::pair<std::string, std::string>>;

Pairs pairs_of(const server::MetaState& state) {
  Pairs pairs;
  state.for_each([&](std::string_view key, std::string_view value) {
    CHECK(pairs.empty() || pairs.back().first < key);
    pairs.emplace_back(key, value);
  });
  return pairs;
}

Payload take_command(Input& input) {
  const auto take_name = [&] {
    return std::string(text_of(input.take_bytes(input.take<std::uint8_t>() % 8)));
  };
  const auto take_user = [&] {
    server::User user{.name = take_name(), .rules = {}, .keys = {}};
    for (std::size_t rules = input.take<std::uint8_t>() % 4; rules > 0; --rules) {
      const auto permission = static_cast<server::Permission>(input.take<std::uint8_t>() % 12);
      user.rules.push_back({.permission = permission, .names = take_name()});
    }
    return user;
  };
  switch (input.take<std::uint8_t>() % 10) {
    case 0:
      return server::encode_init_cluster({.data_groups = {GroupId(1), GroupId(2)}});
    case 1: {
      const std::string name = take_name();
      return server::encode_create_stream(name, {.shards = input.take<std::uint8_t>()});
    }
    case 2:
      return server::encode_delete_stream(take_name());
    case 3:
      return server::encode_allocate_producers(input.take<std::uint16_t>());
    case 4:
      return server::encode_add_user(take_user(), {});
    case 5:
      return server::encode_set_user(take_user());
    case 6:
      return server::encode_remove_user(take_name());
    case 7:
      return server::encode_add_key(take_name(), {});
    case 8:
      return server::encode_remove_key(take_name(), input.take<std::uint8_t>());
    default:
      return Payload::copy_of(input.take_bytes(input.take<std::uint8_t>()));
  }
}

}  // namespace

FUZZ_TARGET(meta_state, bytes) {
  Input input(bytes);
  server::MetaState state;
  for (std::size_t pairs = input.take<std::uint8_t>() % 4; pairs > 0; --pairs) {
    const std::string_view key = text_of(input.take_bytes(input.take<std::uint8_t>() % 16));
    const std::string_view value = text_of(input.take_bytes(input.take<std::uint8_t>()));
    if (!state.restore(key, value)) return;
  }
  for (std::uint64_t index = 1; !input.empty(); ++index) {
    Entry entry;
    entry.header.kind = EntryKind::kCommand;
    entry.header.index = Index(index);
    entry.header.term = Term(1);
    entry.header.append_time = wall_time(static_cast<std::int64_t>(index));
    entry.payload = take_command(input);
    if (!state.apply(entry)) return;
    CHECK(state.table() != nullptr && state.users().table() != nullptr);
  }
  const Pairs pairs = pairs_of(state);
  server::MetaState copy;
  for (const auto& [key, value] : pairs) CHECK(copy.restore(key, value).has_value());
  CHECK(pairs_of(copy) == pairs);
}

}  // namespace lignum::fuzz::meta_state_fuzz
