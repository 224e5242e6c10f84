#include "jepsen/sim/workload/workload.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/kafka/kafka_workload.h"
#include "jepsen/sim/workload/client_workload.h"
#include "jepsen/sim/workload/deletion_workload.h"
#include "jepsen/sim/workload/growth_workload.h"
#include "jepsen/sim/workload/resuming_reader.h"
#include "jepsen/sim/workload/retention_workload.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/check.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

Workload::Workload(World& world, SimNetwork& network, HostNumber nodes, const WorkloadPlan& plan)
    : world_(world), network_(network), nodes_(nodes), plan_(plan) {}

Workload::~Workload() = default;

std::vector<std::string> Workload::endpoints() const {
  std::vector<std::string> all;
  all.reserve(nodes_);
  for (HostNumber node = 0; node < nodes_; ++node) all.push_back(node_address(node));
  return all;
}

void Workload::begin() {
  CHECK(users_.empty() && plan_.users > 0);
  for (std::uint32_t number = 0; number < plan_.users; ++number) {
    users_.push_back(std::make_unique<ClientWorkload>(*this, nodes_ + number, number));
  }
  for (std::uint32_t number = 0; number < plan_.resuming_readers; ++number) {
    resuming_readers_.push_back(
        std::make_unique<ResumingReader>(*this, nodes_ + plan_.users + number));
  }
  create(0);
}

void Workload::create(std::size_t stream) {
  if (stream == plan_.streams) {
    running_ = true;
    for (const auto& user : users_) user->begin();
    for (const auto& resuming_reader : resuming_readers_) resuming_reader->begin();
    if (plan_.kafka) {
      kafka_ = std::make_unique<KafkaWorkload>(*this, *plan_.kafka);
      kafka_->begin();
    }
    begin_trim_workloads();
    return;
  }
  const std::string name = fmt::format("stream-{}", stream);
  net::Call call;
  call.request.mutable_create_stream()->set_name(name);
  call.request.mutable_create_stream()->set_shards(plan_.shards);
  call.deadline = world_.now() + 10 * kSecond;
  call.done = [this, stream, name](const net::CallResult& result) {
    if (result.error || !result.response.has_create_stream()) {
      world_.queue.after(100 * kMillisecond, [this, stream] { create(stream); });
      return;
    }
    add({.name = name,
         .id = StreamId(result.response.create_stream().stream().id()),
         .shards = plan_.shards});
    create(stream + 1);
  };
  users_.front()->client().call(std::move(call));
}

void Workload::begin_trim_workloads() {
  const auto add = [this](DeletionWorkload::Kind kind) {
    trim_workloads_.push_back(std::make_unique<DeletionWorkload>(
        world_, kind, [this]() -> SimClient& { return users_.front()->client(); }));
    trim_workloads_.back()->begin();
  };
  const bool recreates = world_.stream("remakes").chance(1, 4);
  const bool retains = world_.stream("retains").chance(1, 4);
  if (plan_.recreates.value_or(recreates)) add(DeletionWorkload::Kind::kRecreated);
  if (plan_.retains.value_or(retains)) add(DeletionWorkload::Kind::kRetained);
  if (plan_.erases) add(DeletionWorkload::Kind::kErased);
  if (plan_.waiting_deletions) add(*plan_.waiting_deletions);
  if (plan_.grows) {
    growth_workload_ = std::make_unique<GrowthWorkload>(
        world_, [this]() -> SimClient& { return users_.front()->client(); });
    growth_workload_->begin();
  }
  if (plan_.retention_time == Duration::zero()) return;
  retention_workload_ = std::make_unique<RetentionWorkload>(
      world_, plan_.retention_time, [this]() -> SimClient& { return users_.front()->client(); });
  retention_workload_->begin();
}

SimClient& Workload::shared_client() { return users_.front()->client(); }

void Workload::client_lost() {
  for (const auto& stream : trim_workloads_) stream->client_lost();
  if (growth_workload_) growth_workload_->client_lost();
}

std::set<StreamId> Workload::deleted_streams() const {
  std::set<StreamId> deleted;
  for (const auto& stream : trim_workloads_) {
    deleted.insert(stream->deleted().begin(), stream->deleted().end());
  }
  return deleted;
}

bool Workload::has_erased_record(Bytes file) const {
  return std::ranges::any_of(
      trim_workloads_, [file](const auto& stream) { return stream->has_erased_record(file); });
}

std::optional<ShardKey> Workload::find_shard(const std::string& stream, std::int32_t shard) const {
  const auto found = std::ranges::find(streams_, stream, &WorkloadStream::name);
  if (found == streams_.end() || std::cmp_greater_equal(shard, found->shards)) return std::nullopt;
  return ShardKey{.stream = found->id, .shard = ShardNumber(static_cast<std::uint32_t>(shard))};
}

void Workload::verify_fetched(const FetchedRecords& fetched) {
  for (const auto& stream : trim_workloads_) stream->verify_fetched(fetched);
}

void Workload::observe(SimNode& node) {
  if (growth_workload_) growth_workload_->observe(node);
  if (kafka_) kafka_->observe(node);
}

void Workload::quiet() {
  if (kafka_) kafka_->quiet();
  for (const auto& user : users_) user->quiet();
  for (const auto& resuming_reader : resuming_readers_) resuming_reader->quiet();
  for (const auto& stream : trim_workloads_) stream->quiet();
  if (retention_workload_) retention_workload_->quiet();
  if (growth_workload_) growth_workload_->quiet();
}

void Workload::probe(CopyableFunction<void()> done) {
  const auto left = std::make_shared<std::size_t>(users_.size() * plan_.streams * plan_.shards);
  const auto ended = std::make_shared<CopyableFunction<void()>>(std::move(done));
  for (const auto& user : users_) {
    user->probe([this, left, ended] {
      if (--*left > 0) return;
      settle();
      (*ended)();
    });
  }
}

void Workload::settle() {
  if (kafka_) kafka_->settle();
  for (const auto& stream : trim_workloads_) stream->settle();
  if (retention_workload_) retention_workload_->settle();
  if (growth_workload_) growth_workload_->settle();
  for (const auto& resuming_reader : resuming_readers_) resuming_reader->settle();
}

bool Workload::kafka_idle() const { return !kafka_ || kafka_->idle(); }

bool Workload::idle() const {
  return std::ranges::all_of(users_, [](const auto& user) { return user->idle(); }) &&
         std::ranges::all_of(trim_workloads_, [](const auto& stream) { return stream->idle(); }) &&
         (!retention_workload_ || retention_workload_->idle()) &&
         (!growth_workload_ || growth_workload_->idle()) &&
         std::ranges::all_of(resuming_readers_,
                             [](const auto& resuming_reader) { return resuming_reader->idle(); });
}

void Workload::finish() {
  if (kafka_) kafka_->finish();
  for (const auto& user : users_) user->finish();
  for (const auto& resuming_reader : resuming_readers_) resuming_reader->finish();
}

void Workload::kill_client(std::uint32_t user) {
  if (running_) users_.at(user)->kill_client();
}

}  // namespace lignum::jepsen
