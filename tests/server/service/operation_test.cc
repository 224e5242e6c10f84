// Compares the description of every kind of request with operations.txt. Scripts depend on which
// requests have an unknown outcome, and on the names in the audit log.

#include "net/wire/operation.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <fstream>
#include <map>
#include <set>
#include <string>

#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "raft/base/types.h"
#include "server/audit/change_details.h"

namespace lignum::server::operation_test {
namespace {

std::string operation_row(const wire::Request& request) {
  const std::map<StreamId, net::StreamRoute> streams = {
      {StreamId(7), {.id = StreamId(7), .name = "app", .shards = {GroupId(1)}}}};
  const AuditedAction audited =
      audited_action_of(request, net::RoutingTable(Epoch(1), {GroupId(1)}, streams));
  const net::Operation operation = net::operation_of(request);
  return fmt::format("changes={:d} once={:d} leader={} audited={:d} frequent={:d} [{}] [{}] [{}]",
                     operation.changes, operation.retry == net::Retry::kUnlessStarted,
                     operation.leader ? std::to_string(operation.leader->value()) : "-",
                     audited.changes, audited.frequent, audited.action, audited.name,
                     audited.detail);
}

TEST(Operation, MatchesTheRecordedDescriptions) {
  std::ifstream file(LIGNUM_OPERATIONS_FILE);
  std::set<wire::Request::BodyCase> bodies;
  for (std::string line; std::getline(file, line);) {
    if (line.starts_with('#')) continue;
    const std::size_t space = line.find(' ');
    std::string bytes;
    for (std::size_t i = 0; i < space; i += 2) {
      bytes += static_cast<char>(std::stoi(line.substr(i, 2), nullptr, 16));
    }
    wire::Request request;
    ASSERT_TRUE(request.ParseFromString(bytes)) << line;
    EXPECT_EQ(operation_row(request), line.substr(space + 1));
    bodies.insert(request.body_case());
  }
  EXPECT_GE(bodies.size(), 34U);
}

}  // namespace
}  // namespace lignum::server::operation_test
