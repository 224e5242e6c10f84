#include "server/peer/join.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <expected>
#include <string>
#include <utility>

#include "net/client/asio_client.h"
#include "net/proto/client.pb.h"
#include "net/proto/cluster.pb.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/feature_level.h"
#include "storage/io/data_layout.h"
#include "storage/io/file.h"
#include "storage/io/sleep.h"
#include "storage/node/identity_file.h"

namespace lignum::server {

namespace {

using Clock = std::chrono::steady_clock;

constexpr std::chrono::seconds kReportEvery{10};
constexpr std::chrono::milliseconds kPause{500};
// Timeouts for one attempt.
constexpr std::chrono::seconds kConnectWithin{5};
constexpr std::chrono::seconds kReplyTimeout{10};
constexpr const char* kJoiningTemporaryName = "joining.tmp";

// Returns the incarnation to join with. Reuses that of an earlier attempt, if there was one.
Result<NodeIncarnation> keep_incarnation(storage::Directory& root, NodeIncarnation fresh) {
  std::array<std::byte, sizeof(std::uint64_t)> bytes{};
  TRY_ASSIGN(asked, root.exists(storage::kJoiningFileName));
  if (asked) {
    TRY_ASSIGN(file, root.open(storage::kJoiningFileName, storage::OpenMode::kRead));
    TRY(file->read_at(0, bytes));
    return NodeIncarnation(load_le<std::uint64_t>(bytes, 0));
  }
  TRY_ASSIGN(leftover, root.exists(kJoiningTemporaryName));
  if (leftover) TRY(root.remove(kJoiningTemporaryName));
  store_le<std::uint64_t>(bytes, 0, fresh.value());
  TRY_ASSIGN(file, root.open(kJoiningTemporaryName, storage::OpenMode::kCreate));
  TRY(file->write_at(0, bytes));
  TRY(file->sync());
  TRY(root.rename(kJoiningTemporaryName, storage::kJoiningFileName));
  TRY(root.sync());
  return fresh;
}

Result<wire::Response> request_once(const JoinOptions& how, wire::Request request) {
  net::AsioClient client({.endpoints = {how.endpoint},
                          .token = how.token,
                          .insecure = how.insecure,
                          .name = "logd join",
                          .connect_timeout = kConnectWithin,
                          .request_timeout = kReplyTimeout});
  TRY(client.start());
  auto response = client.call(std::move(request));
  if (response || !response.error().outcome_unknown()) return response;
  // A retry is safe, because the same incarnation gets the same node id.
  return fail(Errc::kUnavailable,
              fmt::format("{} did not confirm the request, perhaps for lack of a quorum ({})",
                          how.endpoint, response.error().message()));
}

Result<wire::Response> request_with_retries(const JoinOptions& how, const wire::Request& request) {
  const Clock::time_point deadline = Clock::now() + how.patience;
  std::string reported;
  Clock::time_point report_at = Clock::now();
  while (true) {
    auto response = request_once(how, request);
    if (response || !response.error().may_retry() || Clock::now() >= deadline) return response;
    const std::string& why = response.error().message();
    if (why != reported || Clock::now() >= report_at) {
      how.report(fmt::format("waiting to join the cluster: {}", why));
      reported = why;
      report_at = Clock::now() + kReportEvery;
    }
    interruptible_sleep(kPause);
  }
}

// Adds advice to an error if the cluster rejected this node's credentials.
Error explain(const Error& why, const JoinOptions& how) {
  if (why.code() != Errc::kPermissionDenied && why.code() != Errc::kUnauthenticated) return why;
  constexpr const char* kNext =
      "copy the file 'token' from the data directory of a member, and pass it with --token-file";
  if (how.token.empty()) {
    return {why.code(),
            fmt::format("joining the cluster at {} requires its token: {}", how.endpoint, kNext)};
  }
  return {why.code(), fmt::format("the cluster at {} rejected this node's token: {} ({})",
                                  how.endpoint, kNext, why.message())};
}

}  // namespace

Result<Joined> join_cluster(storage::Directory& root, const JoinOptions& how) {
  TRY_ASSIGN(incarnation, keep_incarnation(root, how.fresh));
  wire::Request request;
  request.mutable_join()->set_incarnation(incarnation.value());
  request.mutable_join()->set_address(how.address);
  request.mutable_join()->set_max_feature_level(how.max_feature_level.value());
  const auto response = request_with_retries(how, request);
  if (!response) return std::unexpected(explain(response.error(), how));
  const wire::JoinReply& reply = response->join();
  Joined joined;
  storage::ClusterId& cluster = joined.bootstrap.cluster;
  joined.bootstrap.feature_level = stored_feature_level(reply.feature_level());
  if (reply.cluster_id().size() != cluster.bytes.size() || reply.node() == 0 ||
      reply.first_members().empty() || joined.bootstrap.feature_level > how.max_feature_level) {
    return fail(Errc::kProtocol,
                fmt::format("{}: the reply to the join request is invalid", how.endpoint));
  }
  std::memcpy(cluster.bytes.data(), reply.cluster_id().data(), cluster.bytes.size());
  joined.token_file = reply.token_file();
  joined.cluster_key = reply.cluster_key();
  // Only the metadata group is created now. The metadata assigns the others.
  joined.bootstrap.groups = 0;
  joined.bootstrap.incarnation = incarnation;
  joined.bootstrap.node = NodeId(reply.node());
  for (const wire::ClusterNode& member : reply.first_members()) {
    joined.bootstrap.members.push_back(
        {.node = NodeId(member.node()), .incarnation = NodeIncarnation(member.incarnation())});
  }
  for (const wire::ClusterNode& node : reply.nodes()) {
    if (!node.address().empty()) joined.addresses.emplace_back(node.node(), node.address());
  }
  return joined;
}

Result<void> forget_joining(storage::Directory& root) {
  TRY_ASSIGN(asked, root.exists(storage::kJoiningFileName));
  if (!asked) return {};
  TRY(root.remove(storage::kJoiningFileName));
  return root.sync();
}

namespace {

constexpr std::size_t kCrcAt = sizeof(std::uint64_t);
using Bytes12 = std::array<std::byte, kCrcAt + sizeof(std::uint32_t)>;

// Returns 0 if the file is missing or corrupt. The other nodes then refuse this node, which is
// correct because the age of its data is unknown.
Result<std::uint64_t> read_number(storage::Directory& root, const char* name) {
  TRY_ASSIGN(there, root.exists(name));
  if (!there) return 0;
  Bytes12 bytes{};
  TRY_ASSIGN(file, root.open(name, storage::OpenMode::kRead));
  TRY_ASSIGN(count, file->read_at(0, bytes));
  const Bytes number = Bytes(bytes).first(kCrcAt);
  const bool whole =
      count == bytes.size() && load_le<std::uint32_t>(bytes, kCrcAt) == crc32c(number);
  return whole ? load_le<std::uint64_t>(bytes, 0) : 0;
}

}  // namespace

Result<StartNumber> count_start(storage::Directory& root, std::uint64_t boot_id) {
  TRY_ASSIGN(kept, read_number(root, storage::kStartsFileName));
  TRY_ASSIGN(copied, read_number(root, storage::kStartsCopyName));
  const std::uint64_t last = std::max(kept, copied);
  Bytes12 bytes{};
  store_le<std::uint64_t>(bytes, 0, last + 1);
  store_le<std::uint32_t>(bytes, kCrcAt, crc32c(Bytes(bytes).first(kCrcAt)));
  TRY(storage::replace_file(root, storage::kStartsFileName, bytes));
  TRY(storage::replace_file(root, storage::kStartsCopyName, bytes));
  return StartNumber{.number = last + 1, .boot_id = boot_id};
}

}  // namespace lignum::server
