#include "jepsen/sim/env/sim_node.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <deque>
#include <expected>
#include <iterator>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "jepsen/mutants/mutant.h"
#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_env.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_server.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/nemesis/resource_faults.h"
#include "net/peer/peer_codec.h"
#include "net/peer/peer_message.h"
#include "net/wire/message_framing.h"
#include "net/wire/resource_budget.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/debug_format.h"
#include "raft/messages.h"
#include "raft/options.h"
#include "server/backup/backup_tier_store.h"
#include "server/base/env.h"
#include "server/base/pending_request_counts.h"
#include "server/group/host/data_directory.h"
#include "server/group/host/group_files.h"
#include "server/group/host/group_host.h"
#include "server/group/meta/meta_group.h"
#include "server/group/tier_cache.h"
#include "server/replica/node_fitness.h"
#include "server/replica/replica.h"
#include "server/replica/snapshot/checkpoints.h"
#include "server/service/dispatch.h"
#include "server/service/group_growth.h"
#include "server/service/node_handlers.h"
#include "storage/format/feature_level.h"
#include "storage/io/data_layout.h"
#include "storage/io/disk_reserve.h"
#include "storage/io/file.h"
#include "storage/io/reactor_reads.h"
#include "storage/log/space_ledger.h"
#include "storage/node/identity_file.h"
#include "storage/node/state_store.h"
#include "storage/text/encoding.h"

namespace lignum::jepsen {

namespace {

constexpr Duration kBootMin = kMillisecond;
constexpr Duration kBootMax = 30 * kMillisecond;
constexpr Duration kStopMax = 10 * kSecond;
// Of every million undeliverable messages, this many are reported to the sender.
constexpr std::uint32_t kUnreachableRate = 200'000;
constexpr Duration kUnreachableMax = 50 * kMillisecond;
// Incarnations are numbered by disk, then by node.
constexpr std::uint64_t kNodesMax = 1000;
constexpr std::string_view kAddressStart = "node-";
constexpr std::string_view kAddressEnd = ":7400";

// Each message type, including each Raft message type, has its own number.
std::size_t kind_of(const net::PeerMessage& message) {
  const auto* const raft = std::get_if<raft::Message>(&message.body);
  return raft == nullptr ? 1000 + message.body.index() : raft->body.index();
}

server::NodeInfo node_info(const storage::NodeIdentity& identity) {
  const auto& cluster = identity.cluster.bytes;
  return {.cluster_id = {reinterpret_cast<const char*>(cluster.data()), cluster.size()},
          .node_id = identity.node.value(),
          .uptime_ms = [] { return 0U; },
          .disk_free_bytes = [] { return 0U; },
          .resident_bytes = [] { return 0U; },
          .cpu_time = [] { return Duration::zero(); },
          .connections = [] { return 0U; }};
}

}  // namespace

std::string node_address(HostNumber node) {
  return fmt::format("{}{}{}", kAddressStart, node, kAddressEnd);
}

std::optional<HostNumber> node_of_address(const std::string& address) {
  if (!address.starts_with(kAddressStart) || !address.ends_with(kAddressEnd)) return std::nullopt;
  const std::size_t digits = address.size() - kAddressStart.size() - kAddressEnd.size();
  return parse_integer<HostNumber>(address.substr(kAddressStart.size(), digits));
}

ReplicaId replica_of(HostNumber node, std::size_t disks_lost) {
  const std::size_t disk = mutant(Mutant::kLostDiskReusesIncarnation) ? 0 : disks_lost;
  return {.node = NodeId(node + 1), .incarnation = NodeIncarnation(kNodesMax * (disk + 1) + node)};
}

// One process lifetime. Members are destroyed in reverse order.
struct SimNode::Life {
  std::unique_ptr<storage::Directory> root;
  std::unique_ptr<storage::StateStore> store;
  std::unique_ptr<SimThreadPools> pools;
  std::uint32_t lines = 0;
  std::unique_ptr<SimEnv> boot_env;
  std::unique_ptr<server::GroupHost> host;
  std::unique_ptr<server::ServiceContext> services;
  std::unique_ptr<SimServer> server;
  bool stopping = false;
};

SimNode::SimNode(World& world, SimNetwork& network, HostNumber number, const NodePlan& plan,
                 NodeObserver& watcher)
    : world_(world),
      network_(network),
      number_(number),
      plan_(plan),
      watcher_(watcher),
      random_(world.stream(fmt::format("node {}", number))),
      self_(replica_of(number)),
      disk_(std::make_unique<SimDisk>(plan.disk)),
      store_(std::make_shared<storage::MemoryStateStore>()),
      pace_(plan.pace) {
  if (number >= plan.members) return;
  bootstrap_ = {.groups = plan.data_groups, .cluster = {}, .incarnation = {}, .members = {}};
  bootstrap_->feature_level = plan.feature_level;
  bootstrap_->cluster = kSimulatedCluster;
  // Every log starts with these members; later ones are added by configuration entries.
  for (HostNumber node = 0; plan.members > 1 && node < plan.members; ++node) {
    bootstrap_->members.push_back(replica_of(node));
  }
  world.hosts[self_.node] = number;
}

SimNode::~SimNode() = default;

server::GroupHost* SimNode::host() { return life_ ? life_->host.get() : nullptr; }

std::string SimNode::pending_counts() {
  if (state_ != State::kServing) return {};
  for (const auto& [group, work] : life_->host->pending_counts()) {
    if (const std::string text = server::describe(work); !text.empty()) {
      return fmt::format("group {}: {}", group.value(), text);
    }
  }
  const net::Budget::Usage memory = life_->services->budgets.memory.usage();
  if (memory.waiting > 0) return fmt::format("{} requests wait for memory", memory.waiting);
  const server::TierCache* const cache = life_->host->resources().tier_cache.get();
  const std::size_t held = memory.held - (cache == nullptr ? 0 : cache->stats().bytes);
  return held == 0 ? std::string() : fmt::format("{} bytes of requests held", held);
}

SimThreadPools& SimNode::pools() {
  CHECK(life_ != nullptr);
  return *life_->pools;
}

void SimNode::start() {
  CHECK(state_ == State::kDown);
  state_ = State::kBooting;
  ++boot_count_;
  later(draw_between(random_, kBootMin, kBootMax), [this] { boot(); });
}

server::GroupHostDeps SimNode::deps(Life& life) {
  CHECK(bootstrap_.has_value());
  server::BootstrapOptions bootstrap = *bootstrap_;
  bootstrap.node = self_.node;
  bootstrap.incarnation = self_.incarnation;
  raft::Options raft = plan_.raft;
  raft.seed = random_.next();
  raft.priority_delay_ticks = plan_.priority_step * static_cast<raft::Ticks>(number_);
  return {.root = *life.root,
          .bootstrap = std::move(bootstrap),
          .make_log = server::make_segmented_log(plan_.segments),
          .open_log = server::open_segmented_log(plan_.segments),
          .store = *life.store,
          .reset_store = [store = store_]() -> Result<void> {
            *store = storage::MemoryStateStore();
            return {};
          },
          .make_env = [this, &life](GroupId group) -> std::unique_ptr<server::Env> {
            return std::make_unique<SimEnv>(*this, life.lines++, group);
          },
          .boot_env = *life.boot_env,
          .defaults = {.shards = plan_.shards, .has_backup_url = tier_.has_value()},
          .producer_sessions_max = plan_.producer_sessions_max,
          .consumer_limits = {.session_timeout = plan_.consumer_session_timeout},
          .purge_interval = plan_.purge_interval,
          .raft = raft,
          .tick = plan_.tick,
          .repair_tick = plan_.tick,
          .clock_stability_period = plan_.clock_stability_period,
          .replace_after = plan_.replace_after,
          .snapshot_chunk_bytes = plan_.snapshot_chunk_bytes,
          .snapshot_bytes_per_second = plan_.snapshot_bytes_per_second,
          .begin_repair = server::repair_segmented_log(plan_.segments),
          .scrub = plan_.scrub,
          .max_feature_level = max_feature_level_,
          .on_unsupported_level =
              [this](const Error& /*why*/) {
                ++world_.faults["older version exits"];
                install_version(kTestFeatureLevel);
                stopped_ = true;
              }};
}

void SimNode::join(const server::JoinOutcome& joined) {
  CHECK(state_ == State::kBooting && !bootstrap_);
  bootstrap_ = {
      .groups = 0, .cluster = joined.cluster, .incarnation = {}, .members = joined.first_members};
  bootstrap_->feature_level = joined.feature_level;
  self_.node = joined.node;
  (*hosts_)[self_.node] = number_;
  later(Duration::zero(), [this] { boot(); });
}

void SimNode::create_cluster(const storage::ClusterId& cluster, std::vector<std::string> founders) {
  join({.cluster = cluster,
        .node = NodeId(1),
        .first_members = {},
        .feature_level = plan_.feature_level});
  CHECK(bootstrap_.has_value());
  bootstrap_->groups = plan_.data_groups;
  bootstrap_->founders = std::move(founders);
}

void SimNode::start_pools(Life& life) {
  const storage::SpaceOptions space = plan_.segments.for_log({}).space();
  const auto idle_jobs_max = [this, &life, space] {
    return std::min<std::size_t>(
        plan_.idle_threads, life.host->disk_limit().ledger()->jobs_max(space, disk_->free_bytes()));
  };
  const auto run_beside = [&life, space](server::Work& work, std::size_t others) {
    const auto& ledger = life.host->disk_limit().ledger();
    storage::Reservation held(ledger, space, storage::SpaceUse::kRewrite);
    const std::uint64_t wanted = others * space.work_space(ledger->capacity());
    (void)held.ensure(*life.root, std::min(wanted, held.available(*life.root).value_or(0)));
    return work();
  };
  life.pools = std::make_unique<SimThreadPools>(
      world_, number_,
      SimThreadPools::Host{
          .later = [this](Duration delay,
                          EventQueue::Action action) { later(delay, std::move(action)); },
          .disk_failed = [this](std::string what) { disk_failed(std::move(what)); },
          .idle_jobs_max = idle_jobs_max,
          .run_beside = run_beside},
      pace_);
}

void SimNode::boot() {
  if (!bootstrap_) return watcher_.on_joining(*this);
  life_ = std::make_unique<Life>();
  Life& life = *life_;
  life.root = storage::with_disk_reserve(disk_->root(), kReserveBytes);
  life.store = std::make_unique<ResourceLimitedStore>(store_, *disk_);
  start_pools(life);
  life.boot_env = std::make_unique<SimEnv>(*this, life.lines++, kMetaGroup);
  life.host = std::make_unique<server::GroupHost>(deps(life));
  life.host->router().set_internal_client(internal_client_);
  if (plan_.disk_limit != 0) {
    life.host->disk_limit().set({.limit = plan_.disk_limit,
                                 .capacity = plan_.disk.capacity_bytes,
                                 .space = plan_.segments.for_log({}).space(),
                                 .reserve_bytes = kReserveBytes});
  }
  const auto opened = life.host->open();
  if (disk_->crashed()) return;  // settle() sees it
  if (!opened) return on_boot_failed(opened.error());
  made_ = true;
  world_.trace_event(TraceKind::kBoot, number_, opened->groups, opened->halted, [&opened] {
    return fmt::format("{} groups, {} halted, {} bytes of log{}", opened->groups, opened->halted,
                       opened->log_bytes, opened->made ? ", new" : "");
  });
  if (opened->halted > opened->repairing && disk_->faults_injected() > 0) {
    return disk_failed("a group could not be read");
  }
  if (opened->halted > opened->repairing) {
    watcher_.on_refused(*this, fmt::format("{} groups are halted", opened->halted));
  }
  if (opened->repairing > 0) watcher_.on_repairing(*this, opened->repairing);
  const auto address_of = [&hosts = *hosts_](NodeId node) {
    return hosts.contains(node) ? std::optional(node_address(hosts.at(node))) : std::nullopt;
  };
  net::Budgets budgets = net::unlimited_budgets();
  budgets.memory = net::Budget({.name = "memory", .units = plan_.memory_bytes, .bytes = true});
  if (tier_) {
    life.host->resources().tier_cache = std::make_shared<server::TierCache>(
        std::make_unique<server::BackupTierStore>(
            [connection = tier_->connection] { return connection; },
            life.host->identity().cluster.text(), plan_.segments.column_cache),
        budgets.memory, tier_->cache_bytes);
  }
  life.services = std::make_unique<server::ServiceContext>(
      server::ServiceContext{.router = life.host->router(),
                             .resources = life.host->resources(),
                             .info = node_info(life.host->identity()),
                             .address_of = address_of,
                             .access = {.reachable = true,
                                        .insecure = !plan_.max_staleness,
                                        .staleness_max = plan_.max_staleness},
                             .budgets = budgets});
  life.services->info.growth_policy = [this] {
    // A run is too short to wait for confirmations.
    return server::GrowthPolicy{
        .replicas = grows_ ? plan_.replicas_wanted : 0, .step = 1, .confirmations = 0};
  };
  // A node whose cluster metadata needs repair talks to its peers before it serves clients.
  if (opened->repairing > 0) network_.join(number_, *this);
  life.host->start([this] { serve(); });
}

void SimNode::on_boot_failed(const Error& error) {
  const std::string why = error.describe();
  const Errc code = error.code();
  if (code == Errc::kIo && disk_->faults_injected() > 0) return disk_failed(why);
  end_process(Death::kReset);
  disk_->restart();
  const bool too_old = code == Errc::kUnsupported && max_feature_level_ < kTestFeatureLevel;
  if (too_old) {
    ++world_.faults["older version refuses to start"];
    install_version(kTestFeatureLevel);
  }
  // A new disk that is full has no space for the directory, so the start is retried.
  if (too_old || code == Errc::kTooManyFiles || (!made_ && code == Errc::kNoSpace)) {
    return watcher_.on_down(*this);
  }
  watcher_.on_refused(*this, why);
}

const server::ServiceContext& SimNode::services() const { return *life_->services; }

void SimNode::serve() {
  Life& life = *life_;
  life.server =
      std::make_unique<SimServer>(*this, network_, *life.services,
                                  SimServerOptions{.identity = life.host->identity(),
                                                   .outstanding_max = plan_.outstanding_max,
                                                   .serves_kafka = plan_.serves_kafka});
  state_ = State::kServing;
  network_.join(number_, *this);
  world_.note(TraceKind::kServing, number_, boot_count_);
  if (plan_.gossips) tick();
}

void SimNode::tick() {
  if (life_->stopping) return;
  life_->host->on_tick();
  later(delay_until(clocks().monotonic + kSecond), [this] { tick(); });
}

void SimNode::later(Duration delay, EventQueue::Action action) {
  world_.queue.after(delay,
                     [this, life = ending_ ? 0 : boot_count_, moved = std::move(action)]() mutable {
                       if (life == boot_count_) run(std::move(moved));
                     });
}

void SimNode::run(EventQueue::Action action) {
  if (paused_) {
    deferred_.push_back(std::move(action));
    return;
  }
  {
    const auto scope = storage::ReadScope::simulate(/*serving_reactor=*/state_ == State::kServing);
    action();
  }
  settle();
}

bool SimNode::lost_a_group() {
  if (!life_ || !life_->host || disk_->faults_injected() == 0) return false;
  return std::ranges::any_of(life_->host->replicas(), [](const server::Replica* replica) {
    return replica->core().corrupt();
  });
}

void SimNode::settle() {
  // A group that halts after a failed read serves again after a restart, as the runbook says.
  if (disk_->crashed() || death_ || lost_a_group()) {
    // After a failed write the page cache may hold data that never reaches the disk, so the runbook
    // calls for a reboot (docs/operating/disk-failure.md).
    const bool tears = random_.chance(1, 4);
    power_cut({.data = random_.chance(1, 3) ? Survival::kNone : Survival::kRandom,
               .names = random_.chance(1, 3) ? Survival::kNone : Survival::kRandom,
               .tear_last_sector = tears});
    watcher_.on_down(*this);
  } else if (std::exchange(stopped_, false)) {
    kill();
    watcher_.on_down(*this);
  } else if (life_) {
    watcher_.on_settled(*this);
  }
}

void SimNode::end_process(Death death) {
  ++boot_count_;
  network_.die(number_, death);
  deferred_.clear();
  ending_ = true;
  life_.reset();
  ending_ = false;
  death_.reset();
  stopped_ = false;
  paused_ = false;
  state_ = State::kDown;
}

void SimNode::power_cut(const CrashModel& crash_model) {
  world_.trace_event(TraceKind::kCrash, number_, 1, boot_count_,
                     [this] { return "power cut " + death_.value_or(""); });
  if (state_ != State::kDown) end_process(random_.chance(1, 2) ? Death::kSilent : Death::kReset);
  disk_ = disk_->crash(random_.next(), crash_model);
  clock_.reboot(MonotonicTime(draw_between(random_, kSecond, 1'000 * kSecond)), world_.now());
}

const SimDisk* SimNode::disk_of(const ReplicaId& member) const {
  if (has(member)) return disk_.get();
  const auto later = lost_.upper_bound(member);
  if (later == lost_.begin() || !belongs(member, std::prev(later)->first)) return nullptr;
  return std::prev(later)->second.get();
}

Index SimNode::proven(GroupId group) {
  const auto copy = disk_->clone();
  const auto root = copy->root();
  const auto loaded = storage::load_identity(*root, kTestFeatureLevel);
  const auto identity = loaded.value_or(std::nullopt);
  if (!identity) return {};
  const auto snapshot_files = root->open_directory(storage::kSnapshotFilesDirectoryName);
  auto directory = snapshot_files
                       ? (*snapshot_files)->open_directory(server::group_directory_name(group))
                       : std::unexpected(snapshot_files.error());
  if (!directory) return {};
  SimEnv env(*this, 0, kMetaGroup);
  const server::Checkpoints checkpoints(group, storage::group_incarnation(identity->cluster, group),
                                        *store_, *std::move(directory), env);
  const auto evidence = checkpoints.evidence();
  return evidence ? evidence->index : Index();
}

void SimNode::wipe(RejoinMode rejoin_mode) {
  world_.trace_event(TraceKind::kCrash, number_, 3, boot_count_, [] { return "its disk is lost"; });
  if (state_ != State::kDown) {
    end_process(random_.chance(1, 2) ? Death::kSilent : Death::kReset);
    clock_.reboot(MonotonicTime(draw_between(random_, kSecond, 1'000 * kSecond)), world_.now());
  }
  auto lost = std::exchange(disk_, std::make_unique<SimDisk>(plan_.disk));
  made_ = false;
  snapshot_files_corrupted_ = false;
  lose_state_store();
  if (rejoin_mode == RejoinMode::kSameMember) return;
  lost_.emplace(self_, std::move(lost));
  self_ = replica_of(number_, lost_.size());
  if (rejoin_mode == RejoinMode::kAnotherMember) return;
  self_.node = NodeId(0);
  bootstrap_.reset();
}

SimNode::Copy SimNode::copy() const {
  CHECK(state_ == State::kDown);
  return {.disk = disk_->clone(), .store = *store_};
}

void SimNode::put_back(const Copy& copy) {
  CHECK(state_ == State::kDown);
  disk_ = copy.disk->clone();
  *store_ = copy.store;
}

void SimNode::kill() {
  CHECK(state_ != State::kDown);
  world_.trace_event(TraceKind::kCrash, number_, 0, boot_count_, [] { return "process ends"; });
  end_process(Death::kReset);
  disk_->restart();
}

void SimNode::stop() {
  if (state_ != State::kServing || paused_ || life_->stopping) return;
  life_->stopping = true;
  world_.note(TraceKind::kCrash, number_, 2, boot_count_);
  if (plan_.gossips) life_->host->router().fitness().set_stopping();
  life_->server->drain();
  life_->host->stop([this] { stopped_ = true; });
  // The process does not wait forever.
  later(kStopMax, [this] { stopped_ = true; });
}

void SimNode::pause() {
  if (state_ == State::kDown) return;
  world_.note(TraceKind::kPause, number_, 1);
  paused_ = true;
}

void SimNode::resume() {
  if (!paused_) return;
  world_.note(TraceKind::kPause, number_, 0);
  paused_ = false;
  for (EventQueue::Action& action : std::exchange(deferred_, {}))
    later(Duration::zero(), std::move(action));
}

void SimNode::set_pace(const DiskLatency& pace) {
  pace_ = pace;
  if (life_) life_->pools->set_pace(pace);
}

void SimNode::send(net::PeerMessage message) {
  if (server::GroupHost* const running = host())
    message.feature_level = running->metadata().feature_level();
  // The checkers compare the message with what is on the disk.
  const auto scope = storage::ReadScope::simulate(/*serving_reactor=*/false);
  watcher_.on_send(*this, message);
  if (const auto* const raft = std::get_if<raft::Message>(&message.body)) {
    world_.trace_event(TraceKind::kSend, number_, message.group.value(), raft->body.index(), [&] {
      return fmt::format("group {}: {}", message.group.value(), raft::describe(*raft));
    });
  }
  net::EncodedPeerMessage encoded = net::encode_peer_message(message);
  for (const Payload& payload : encoded.payload) {
    const Bytes bytes = payload.bytes();
    encoded.head.insert(encoded.head.end(), bytes.begin(), bytes.end());
  }
  // A node that was added may never have learned its ID.
  if (!hosts_->contains(message.to().node)) return;
  // Addressed to the node, whatever its current identity.
  const bool sent = network_.send_message(number_, hosts_->at(message.to().node),
                                          std::move(encoded.head), kind_of(message));
  // Like a broken connection, this is reported only sometimes, and after a delay.
  if (sent || !draw_chance(random_, kUnreachableRate)) return;
  later(draw_between(random_, Duration::zero(), kUnreachableMax), [this, to = message.to()] {
    if (host() != nullptr) host()->unreachable(to.node);
  });
}

void SimNode::on_message(std::vector<std::byte> bytes) {
  run([this, moved = std::move(bytes)] {
    net::MessageReader& reader = reader_;
    auto received = reader.next();
    for (Bytes rest(moved); !rest.empty() && received;) {
      const std::span<std::byte> buffer = reader.prepare();
      const std::size_t count = std::min(buffer.size(), rest.size());
      std::memcpy(buffer.data(), rest.data(), count);
      reader.commit(count);
      rest = rest.subspan(count);
      received = reader.next();
    }
    // A checksum failure closes the peer connection, which drops the message.
    if (!received || !*received || !reader.at_boundary()) {
      reader = net::MessageReader(net::kPeerLimits);
      return;
    }
    auto message = net::decode_peer_message((*received)->header, (*received)->payload);
    if (message) return life_->host->receive(std::move(*message));
    // A flipped bit in the payload fails a checksum. Any other error is a bug in the sender.
    if (message.error().code() == Errc::kCorrupt) return;
    world_.violate(Verdict::kSafety, fmt::format("node {} cannot decode a peer's message: {}",
                                                 number_, message.error().describe()));
  });
}

void SimNode::disk_failed(std::string text) {
  for (const Errc shortage : {Errc::kTooManyFiles, Errc::kNoSpace}) {
    if (!text.contains(errc_name(shortage))) continue;
    world_.violate(
        Verdict::kSafety,
        fmt::format("node {} mistakes resource exhaustion for a failed disk: {}", number_, text));
  }
  if (!death_) death_ = std::move(text);
}

void SimNode::report(server::Severity severity, const std::string& text) {
  world_.trace_event(TraceKind::kReport, number_, static_cast<std::uint64_t>(severity),
                     text_hash(text), [&text] { return text; });
}

void SimNode::on_stream_opened(StreamNumber stream) {
  run([this, stream] {
    if (!life_->server) return network_.close(number_, stream);
    life_->server->open(stream);
  });
}

void SimNode::on_stream_bytes(StreamNumber stream, std::vector<std::byte> bytes) {
  run([this, stream, moved = std::move(bytes)] {
    if (life_->server) life_->server->receive(stream, moved);
  });
}

void SimNode::on_stream_closed(StreamNumber stream) {
  run([this, stream] {
    if (life_->server) life_->server->close(stream);
  });
}

}  // namespace lignum::jepsen
