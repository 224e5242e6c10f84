#pragma once

// The table of Kafka APIs and versions that Lignum supports.
//
// A Kafka session looks up each request here to check its version and to decode it.

#include <cstdint>
#include <memory>
#include <span>
#include <string_view>

#include "raft/base/payload.h"
#include "server/access/access_table.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/request_context.h"

namespace lignum::server::kafka {

inline constexpr std::int16_t kProduceKey = 0;
inline constexpr std::int16_t kFetchKey = 1;
inline constexpr std::int16_t kApiVersionsKey = 18;
inline constexpr std::int16_t kSaslAuthenticateKey = 36;

// One Kafka request type, identified by its API key.
struct Api {
  std::int16_t key = 0;
  std::string_view name;
  // The range of supported versions, inclusive.
  std::int16_t lowest = 0;
  std::int16_t highest = 0;
  // The permission that the client needs on the topics that a request names. A consumer group
  // always requires Permission::kGroup. With kNothing, the request is served before authentication.
  Permission permission = Permission::kNothing;
  // The action that is logged for a refusal: that of the equivalent native request.
  std::string_view action;
  // Decodes a request and returns its Exchange, the object that runs the handler and holds the
  // reply. The caller starts it. Returns null if `body` is malformed.
  std::shared_ptr<Exchange> (*decode)(std::shared_ptr<ConnectionState> link, RequestHeader header,
                                      Permission permission, Payload body) = nullptr;
};

// Returns exactly the advertised APIs, sorted by key.
[[nodiscard]] std::span<const Api> apis();
// Null for an unknown key.
[[nodiscard]] const Api* find_api(std::int16_t key);

}  // namespace lignum::server::kafka
