#pragma once

// How the handlers of Kafka's consumer group APIs call a consumer group's coordinator
// (server/consumers/coordinator.h), which runs on another reactor.

#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

#include "raft/base/function.h"
#include "server/consumers/consumer_membership.h"
#include "server/consumers/coordinator.h"
#include "server/group/data/data_group.h"
#include "server/group/requests.h"
#include "server/kafka/handlers.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/request_context.h"
#include "server/service/consumers.h"
#include "server/state/shard/consumer_table.h"

namespace lignum::server::kafka {

template <class T>
using CodeResult = std::expected<T, Code>;

[[nodiscard]] Code denial_code(CoordinatorError denial);

template <class T>
Code code_in(const CodeResult<T>& outcome) {
  return outcome ? Code::kNone : outcome.error();
}

// With kConfirmed, a majority first confirms that the coordinator still leads.
enum class Leadership : std::uint8_t { kAssumed, kConfirmed };

// Runs `use` on the reactor of the consumer group's coordinator, and `then` on the connection's.
template <class T>
void with_coordinator(
    Exchange& exchange, const std::string& name,
    MoveOnlyFunction<void(Coordinator&, const ConsumerKey&, CoordinatorCallback<T>)> use,
    MoveOnlyFunction<void(CodeResult<T>)> then, Leadership leadership = Leadership::kAssumed) {
  if (const auto allowed = check_consumer_group(exchange, name); !allowed) {
    return then(std::unexpected(allowed.error().code));
  }
  const auto home = find_home(exchange.table(), name);
  if (!home) return then(std::unexpected(Code::kNotCoordinator));
  auto back = exchange.back<CoordinatorResult<T>>(
      [then = std::move(then)](std::optional<CoordinatorResult<T>> decision) mutable {
        if (!decision) return then(std::unexpected(Code::kNotCoordinator));
        if (!*decision) return then(std::unexpected(denial_code(decision->error())));
        if constexpr (std::is_void_v<T>) {
          then({});
        } else {
          then(std::move(**decision));
        }
      });
  exchange.router().with_group_for(
      exchange.link().account, home->group,
      [key = home->key, account = exchange.link().account, leadership, use = std::move(use),
       back = std::move(back)](const std::expected<DataGroup*, Refusal>& found) mutable {
        // If the group is not here, the destructor of `back` reports that.
        if (!found) return;
        DataGroup& group = **found;
        if (leadership == Leadership::kAssumed)
          return use(group.coordinator(), key, std::move(back));
        read_coordinator(group, std::move(account),
                         [&group, key, use = std::move(use),
                          back = std::move(back)](CoordinatorResult<void> current) mutable {
                           if (!current)
                             return back(CoordinatorResult<T>(std::unexpect, current.error()));
                           use(group.coordinator(), key, std::move(back));
                         });
      });
}

// `then` receives the current state of the consumer group, or nothing if it does not exist.
void with_view(Exchange& exchange, const std::string& name,
               MoveOnlyFunction<void(CodeResult<std::optional<ConsumerGroupView>>)> then);

// Returns Kafka's name for the state of a consumer group.
[[nodiscard]] std::string state_of(ConsumerMembership::Phase phase);

// Keeps the first occurrence of each name, so that a request cannot multiply its reply.
void drop_repeated(std::vector<std::string>& names);

}  // namespace lignum::server::kafka
