#include "server/app/app.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <boost/asio/io_context.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <expected>
#include <functional>
#include <future>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/backup/encryption_key_file.h"
#include "net/peer/peer_message.h"
#include "net/proto/client.pb.h"
#include "net/rpc/event_loop_pool.h"
#include "net/rpc/listener.h"
#include "net/rpc/rpc_server.h"
#include "net/rpc/stall_watch.h"
#include "net/wire/resource_budget.h"
#include "net/wire/server_session.h"
#include "net/wire/session.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/alerts/alert_service.h"
#include "server/app/front_ends.h"
#include "server/app/peer_discovery.h"
#include "server/app/startup.h"
#include "server/audit/audit_log.h"
#include "server/backup/backup_schedule.h"
#include "server/backup/backup_tier_store.h"
#include "server/base/env.h"
#include "server/group/data/data_group.h"
#include "server/group/disk_limit.h"
#include "server/group/host/group_files.h"
#include "server/group/host/group_host.h"
#include "server/group/host/hosted_group.h"
#include "server/group/meta/meta_group.h"
#include "server/group/router.h"
#include "server/group/tier_cache.h"
#include "server/http/authenticator.h"
#include "server/http/http_server.h"
#include "server/http/http_service.h"
#include "server/http/startup_server.h"
#include "server/peer/join.h"
#include "server/peer/peer_transport.h"
#include "server/process/asio_env.h"
#include "server/process/cpu_limiter.h"
#include "server/process/credentials.h"
#include "server/process/latencies.h"
#include "server/process/logging.h"
#include "server/process/node_clock.h"
#include "server/process/outbound_http.h"
#include "server/process/resource_limits.h"
#include "server/process/supervisor_interface.h"
#include "server/process/work_pool.h"
#include "server/replica/node_fitness.h"
#include "server/service/authorization.h"
#include "server/service/catch_up_monitor.h"
#include "server/service/dispatch.h"
#include "server/service/group_growth.h"
#include "server/service/node_handlers.h"
#include "server/service/node_ingest_rules.h"
#include "server/service/removal_monitor.h"
#include "server/service/request_handlers.h"
#include "server/settings/command_line.h"
#include "server/settings/options.h"
#include "server/syslog/syslog_service.h"
#include "storage/io/data_layout.h"
#include "storage/io/file.h"
#include "storage/io/sleep.h"
#include "storage/log/space_ledger.h"
#include "storage/node/identity_file.h"
#include "storage/object/store_url.h"
#include "storage/text/address_range.h"
#include "storage/text/units.h"

namespace lignum::server {

namespace {

constexpr std::size_t kReadThreadsMin = 2;
// One account gets half of these places.
constexpr std::size_t kQueuedReadsMax = 8192;
constexpr std::uint64_t kTicksPerExpiryCheck = 60;

OutboundPolicy outbound_policy(const Options& options) {
  // The list was validated when the settings were parsed.
  return {.allowed = *AddressRange::parse_list(options.outbound_allow),
          .ca_file = options.outbound_ca_file};
}

}  // namespace

class App::Impl {
 public:
  explicit Impl(Settings settings)
      : settings_(std::move(settings)),
        logging_(logging_options(settings_.options)),
        port_file_(settings_.options.port_file) {
    settings_.options.data = absolute_path(settings_.options.data);
  }

  Result<void> start(const CopyableFunction<bool()>& stopping);
  void shed_traffic();
  bool stop();
  void watch_directory();
  void release_memory();
  [[nodiscard]] const net::Budgets& budgets() const { return resources_->budgets(); }
  [[nodiscard]] std::uint16_t port() const { return server_->port(); }
  [[nodiscard]] const std::string& data_directory() const { return settings_.options.data; }
  [[nodiscard]] std::uint16_t http_port() const { return http_port_; }
  void reload(const Result<Settings>& settings);

 private:
  // Fails if the metadata group has retired this node's token.
  [[nodiscard]] Result<void> check_token() const;
  // Logs `why` and exits immediately.
  [[noreturn]] void end(const Error& why);
  // Loads the token and finds this node's cluster, which may involve waiting for other nodes.
  Result<Joined> find_own_cluster(const CopyableFunction<bool()>& stopping);
  // Derives the TLS keys from the token and installs the certificate. Idempotent.
  Result<void> load_keys();
  // Answers health probes from `delay` on until open_http(), if the HTTP address is known and free.
  void open_startup_http(std::chrono::milliseconds delay = {});
  [[nodiscard]] http::HttpServerOptions http_options(const HostPort& address) const;
  Result<void> open_groups(const Joined& joined);
  // Does nothing without backup.url. The store is not contacted until a reader needs it.
  void open_tier(const SegmentStoreOptions& segments);
  // Apply limits.disk: at startup, and whenever the file system has grown.
  Result<void> start_disk_limit();
  void watch_disk_size();
  // Sets up peer links and the server. Must precede start_groups().
  Result<void> connect_cluster(const Joined& joined, const StartNumber& start);
  // The address of this node's web UI. Empty unless it has a fixed HTTP port.
  [[nodiscard]] std::string node_url() const;
  void create_alert_service();
  // Returns once the groups are serving. Corrupt cluster metadata is first repaired from other
  // nodes.
  Result<void> start_groups();
  // Does nothing unless a syslog address is set.
  Result<void> open_syslog();
  // Called after the main port is open. A bind failure is fatal only for an explicit address.
  Result<void> open_http();
  // A probe without a login is not told why the node is not ready, so the log has to say it.
  void watch_catch_up();
  // Logs how to create the first user, at most once. The node's list of users must be current.
  void warn_if_no_users();
  // Warns at most once. A check at startup would miss the streams that the node learns of later.
  void watch_tiered_streams();
  // Returns the previous level.
  Result<std::string> change_log_level(std::string_view level);
  // Returns the host:port on which clients are served.
  [[nodiscard]] std::string bound_address() const;
  Result<void> announce();
  [[nodiscard]] AuditLog::Options audit_options();
  void start_threads();
  void start_idle_pool();
  // Returns the pools for an Env of `group`. May be called from any thread.
  [[nodiscard]] Pools pools_for(GroupId group) EXCLUDES(groups_mutex_);
  // The groups take the reactors in turn. Their IDs would not spread them, because a node of a
  // large cluster may get every tenth ID. May be called from any thread.
  [[nodiscard]] std::size_t reactor_for(GroupId group) EXCLUDES(groups_mutex_) {
    const MutexLock lock(groups_mutex_);
    return turns_.try_emplace(group, turns_.size()).first->second % reactors_->count();
  }
  // The number of threads in each stage of the HTTP and syslog inputs. With small requests, such a
  // stage costs less than the reactors do for the same records, so half as many threads keep up.
  // Each internal client connects to every node, and keeps buffers that no pool accounts for, so
  // there is at most one for each 128 MiB.
  [[nodiscard]] std::size_t front_end_threads() const {
    const std::size_t most = std::clamp<std::uint64_t>(resources_->memory().total >> 27U, 1, 16);
    return std::min((reactors_->count() + 1) / 2, most);
  }
  // Gives the HTTP requests and syslog messages in progress two seconds, and cancels the rest.
  void stop_inputs();
  [[nodiscard]] NodeInfo node_info();
  // Charges the last measurement of the groups to the memory pool, and begins the next one.
  void charge_retained_data();
  // Thread-safe.
  [[nodiscard]] GrowthPolicy growth_policy() const;

  Settings settings_;
  Logging logging_;
  const std::chrono::steady_clock::time_point started_ = std::chrono::steady_clock::now();
  const WallTime start_time_ = read_clocks().wall;
  std::unique_ptr<Resources> resources_;
  const std::shared_ptr<std::atomic<std::uint64_t>> retained_bytes_ =
      std::make_shared<std::atomic<std::uint64_t>>();
  std::unique_ptr<net::StallWatch> stall_watch_;
  PortFile port_file_;
  Latencies latencies_;
  http::UnauthenticatedClients unauthenticated_;
  NodeClock clock_;
  std::atomic<bool> cancel_downloads_ = false;
  // A copy for the request handlers, which already run while `http_` is being set.
  std::atomic<std::uint16_t> http_port_ = 0;
  // In order of construction; stop() destroys them in reverse.
  std::unique_ptr<NodeStorage> storage_;
  std::unique_ptr<TokenFile> token_file_;
  NodeKeys keys_;
  std::unique_ptr<CertificateManager> certificate_;
  std::unique_ptr<http::StartupServer> startup_http_;
  std::unique_ptr<CpuLimiter> cpu_limiter_;
  std::unique_ptr<WorkPool> flush_pool_;
  std::unique_ptr<WorkPool> read_pool_;
  std::unique_ptr<WorkPool> background_pool_;
  std::unique_ptr<WorkPool> prepare_pool_;
  std::unique_ptr<WorkPool> idle_pool_;
  Mutex groups_mutex_;
  std::map<GroupId, SerialQueue> idle_queues_ GUARDED_BY(groups_mutex_);
  std::map<GroupId, std::size_t> turns_ GUARDED_BY(groups_mutex_);
  // That of host_, for the idle threads, which start before it exists.
  std::atomic<const storage::SpaceLedger*> ledger_ = nullptr;
  std::unique_ptr<WorkPool> search_pool_;
  std::unique_ptr<WorkPool> store_pool_;
  std::unique_ptr<net::EventLoopPool> reactors_;
  std::unique_ptr<AsioEnv> boot_env_;
  std::unique_ptr<GroupHost> host_;
  std::unique_ptr<PeerTransport> links_;
  BootReport report_;
  std::unique_ptr<ServiceContext> services_;
  std::unique_ptr<CatchUpMonitor> catch_up_;
  std::unique_ptr<RemovalMonitor> removal_;
  std::unique_ptr<FrontEnds> front_ends_;
  std::unique_ptr<net::RpcServer> server_;
  std::unique_ptr<syslog::SyslogService> syslog_;
  std::unique_ptr<http::HttpService> http_;
  std::unique_ptr<BackupSchedule> backups_;
  std::unique_ptr<alerts::AlertService> alerts_;
  bool listening_ = false;
  bool serving_ = false;
  // The ready line was written.
  bool ready_ = false;
  bool stopped_ = false;
  bool checked_users_ = false;
  bool warned_of_tier_ = false;
  Epoch checked_epoch_;
  // The largest size that the file system of the data directory has had.
  std::uint64_t disk_capacity_ = 0;
  std::uint64_t expiry_ticks_ = 0;
  // The ticks for which the node has been catching up.
  int catch_up_ticks_ = 0;
};

App::App(Settings settings) : impl_(std::make_unique<Impl>(std::move(settings))) {}
App::~App() { stop(); }
Result<void> App::start(const CopyableFunction<bool()>& stopping) {
  const auto started = impl_->start(stopping);
  if (started) return {};
  return std::unexpected(explain_permission(started.error(), impl_->data_directory()));
}
void App::shed_traffic() { impl_->shed_traffic(); }
bool App::stop() { return impl_->stop(); }
void App::watch_directory() { impl_->watch_directory(); }
void App::release_memory() { impl_->release_memory(); }
std::uint16_t App::port() const { return impl_->port(); }
std::uint16_t App::http_port() const { return impl_->http_port(); }
const net::Budgets& App::budgets() const { return impl_->budgets(); }
void App::reload(const Result<Settings>& settings) { impl_->reload(settings); }

void App::Impl::watch_directory() {
  const auto there = storage_->check();
  if (there || there.error().code() != Errc::kNotFound) {
    links_->on_tick();
    watch_disk_size();
    if (const auto valid = check_token(); !valid) end(valid.error());
    if (host_->metadata().knows_users()) warn_if_no_users();
    if (!backups_) watch_tiered_streams();
    if (++expiry_ticks_ % kTicksPerExpiryCheck == 1) remove_expired_users(host_->router());
    services_->audit->on_tick();
    services_->balancer->on_tick(*services_);
    front_ends_->clients().on_tick();
    front_ends_->sso().on_tick();
    if (syslog_) syslog_->on_tick();
    if (const auto needed = removal_->on_tick(links_->others()); !needed) end(needed.error());
    watch_catch_up();
    if (http_) http_->on_tick();
    if (backups_ && services_) backups_->on_tick(*services_, bound_address(), logging_);
    alerts_->on_tick();
    certificate_->on_tick(keys_.keys().get(), to_millis(clock_.now().wall));
    return;
  }
  end(Error(there.error().code(), there.error().message() +
                                      ". Stopping the node because new records would be lost; see "
                                      "docs/operating/disk-failure.md"));
}

Result<void> App::Impl::start_disk_limit() {
  watch_disk_size();
  const std::optional<DiskAmount>& own = settings_.options.disk_max;
  if (!own || own->is_off()) return {};
  return check_disk_limit(disk_limit_size(*own, disk_capacity_), report_.groups - 1, logging_);
}

void App::Impl::watch_disk_size() {
  // The limit never falls: in a shared pool, as with ZFS, other programs reduce the reported size.
  disk_capacity_ = std::max(disk_capacity_, disk_use(settings_.options.data).second);
  update_disk_limit(settings_.options, disk_capacity_, *host_);
}

void App::Impl::warn_if_no_users() {
  if (std::exchange(checked_users_, true)) return;
  const AccessPolicy& access = services_->access;
  if (access.reachable && !access.insecure && host_->metadata().users()->empty()) {
    logging_.write(Severity::kWarn, first_user_line(settings_.options, server_->port()));
  }
}

void App::Impl::watch_tiered_streams() {
  const auto table = host_->router().table();
  if (warned_of_tier_ || table == nullptr || table->epoch() == checked_epoch_) return;
  checked_epoch_ = table->epoch();
  warned_of_tier_ = warn_if_tiered(*table, logging_);
}

void App::Impl::watch_catch_up() {
  constexpr int kTicksToReport = 10;
  constexpr int kTicksPerReport = 60;
  catch_up_->on_tick();
  const std::string pending = catch_up_->pending();
  if (pending.empty()) {
    if (std::exchange(catch_up_ticks_, 0) < kTicksToReport) return;
    logging_.write(Severity::kInfo, "this node has caught up with the cluster");
  } else if (++catch_up_ticks_ % kTicksPerReport == kTicksToReport) {
    logging_.write(
        Severity::kInfo,
        "not ready yet: " + (removal_->pending().empty() ? pending : removal_->pending()));
  }
}

Result<void> App::Impl::check_token() const {
  if (host_->metadata().token_state() != TokenState::kRetired) return {};
  return fail(Errc::kInvalidArgument,
              fmt::format("the token of this node was rotated and cannot be used again: put the "
                          "cluster's current token into {}/{}. If it is lost, rotate again "
                          "(docs/operating/access.md)",
                          settings_.options.data, storage::kTokenFileName));
}

void App::Impl::end(const Error& why) {
  logging_.write(Severity::kError, "fatal: " + why.message());
  std::_Exit(exit_code(why));
}

void App::Impl::charge_retained_data() {
  // Each group adds its share on its own reactor. The sum is complete once no task refers to it.
  if (retained_bytes_.use_count() > 1) return;
  resources_->charge_retained_data(retained_bytes_->exchange(0));
  const Router& router = host_->router();
  const auto groups = router.hosted_groups();
  for (const auto& [id, hosted_group] : *groups) {
    // A halted group refuses the task, and is not counted.
    static_cast<void>(router.on_group(id, [sum = retained_bytes_](DataGroup& group) {
      *sum += group.replica().log_accounting().usage().memory_bytes +
              group.state().producer_memory_bytes();
    }));
  }
}

void App::Impl::release_memory() {
  charge_retained_data();
  const auto& counters = server_->counters();
  resources_->release_memory(counters.bytes_received + counters.bytes_sent);
}

Result<void> App::Impl::start(const CopyableFunction<bool()>& stopping) {
  resources_ = std::make_unique<Resources>(settings_.options, logging_);
  stall_watch_ = std::make_unique<net::StallWatch>(stall_watch_options(logging_));
  TRY(check_new_address(settings_.options));
  TRY_ASSIGN(opened,
             NodeStorage::open(settings_.options.data, settings_.options.max_feature_level));
  storage_ = std::move(opened);
  port_file_.remove_stale();
  TRY_ASSIGN(joined, find_own_cluster(stopping));
  TRY(open_groups(joined));
  if (!listening_) TRY(server_->start());
  links_->announce();
  removal_ = std::make_unique<RemovalMonitor>(*services_);
  catch_up_ = std::make_unique<CatchUpMonitor>(*services_, peer_addresses(settings_.options));
  catch_up_->on_tick();
  TRY(open_syslog());
  TRY(open_http());
  return announce();
}

Result<Joined> App::Impl::find_own_cluster(const CopyableFunction<bool()>& stopping) {
  const Options& options = settings_.options;
  token_file_ = std::make_unique<TokenFile>(storage_->root(), options.data);
  const auto prepare = [&]() -> Result<PeerDiscovery> {
    TRY(load_keys());
    open_startup_http();
    net::RpcServerOptions server = rpc_options(options, *resources_, logging_);
    server.tls = keys_.server();
    server.session.hello = hello_of({}, server.session.limits);
    server.requires_login = [] { return true; };
    return PeerDiscovery{.options = options,
                         .token = token_file_->token(),
                         .server = std::move(server),
                         .stopping = stopping,
                         .logging = logging_};
  };
  TRY_ASSIGN(joined, find_cluster(storage_->root(), options, *token_file_, logging_, prepare));
  TRY(load_keys());
  return joined;
}

Result<void> App::Impl::load_keys() {
  if (certificate_) return {};
  logging_.redact(token_file_->token());
  keys_.learn(token_file_->token());
  certificate_ = std::make_unique<CertificateManager>(
      settings_.options, *keys_.server(),
      [this](const std::string& text) { logging_.write(Severity::kWarn, text); });
  return certificate_->start(keys_.keys().get(), to_millis(clock_.now().wall));
}

http::HttpServerOptions App::Impl::http_options(const HostPort& address) const {
  return {.host = address.host,
          .port = address.port,
          .tls = keys_.server().get(),
          .plain_text = is_loopback(address.host) || settings_.options.insecure,
          .hsts = settings_.options.insecure ? std::nullopt : settings_.options.tls_hsts,
          .public_url = settings_.options.http_public_url};
}

void App::Impl::open_startup_http(std::chrono::milliseconds delay) {
  const auto address = http_address(settings_.options);
  if (startup_http_ || !address || address->port == 0) return;
  http::HttpServerOptions options = http_options(*address);
  options.listen_delay = delay;
  startup_http_ = std::make_unique<http::StartupServer>(std::move(options), resources_->budgets());
  // open_http() reports the failure.
  if (!startup_http_->start()) startup_http_.reset();
}

void App::Impl::start_threads() {
  const Options& options = settings_.options;
  const auto appends = [this] {
    const storage::SpaceLedger* const ledger = ledger_;
    return CpuLimiter::Appends{.flushes = latencies_.flush.sum_us(),
                               .paced = ledger != nullptr && !ledger->admits_records()};
  };
  cpu_limiter_ = std::make_unique<CpuLimiter>(resources_->cores(), appends, latencies_.cpu_limiter);
  flush_pool_ = std::make_unique<WorkPool>(
      WorkPoolOptions{.threads = options.flush_threads, .queue_max = SIZE_MAX, .name = "flush"});
  const std::size_t cores = std::max<std::size_t>(2, resources_->cores());
  read_pool_ = std::make_unique<WorkPool>(
      WorkPoolOptions{.threads = std::max(kReadThreadsMin, cores / 2),
                      .queue_max = kQueuedReadsMax,
                      .name = "read",
                      .yield_handler = cpu_limiter_->handler_for(CpuLimiter::Kind::kYieldOnly)});
  // One thread each: the files of a group are renamed and removed in the order of the requests.
  background_pool_ = std::make_unique<WorkPool>(
      WorkPoolOptions{.threads = 1,
                      .name = "background",
                      .yield_handler = cpu_limiter_->handler_for(CpuLimiter::Kind::kYieldOnly)});
  prepare_pool_ = std::make_unique<WorkPool>(WorkPoolOptions{.threads = 1, .name = "prepare"});
  start_idle_pool();
  search_pool_ = std::make_unique<WorkPool>(
      WorkPoolOptions{.threads = resources_->budgets().searches.options().units,
                      .nice = kRequestThreadNice,
                      .name = "search",
                      .yield_handler = cpu_limiter_->handler_for(CpuLimiter::Kind::kSearch)});
  store_pool_ = std::make_unique<WorkPool>(
      WorkPoolOptions{.threads = TierCache::kDownloadsMax,
                      .nice = kRequestThreadNice,
                      .name = "store",
                      .yield_handler = cpu_limiter_->handler_for(CpuLimiter::Kind::kYieldOnly),
                      .on_demand = true});
  // Leave one core for the flush threads and the kernel.
  reactors_ = std::make_unique<net::EventLoopPool>(
      net::ReactorsOptions{.count = options.reactors ? *options.reactors : cores - 1,
                           .stall_watch = stall_watch_.get()});
}

void App::Impl::start_idle_pool() {
  const auto requested = settings_.options.compression_threads;
  const std::size_t threads =
      compression_threads(requested, resources_->cores(), resources_->memory());
  if (requested && threads < *requested) {
    logging_.write(Severity::kWarn,
                   fmt::format("compression_threads is {}, but limits.memory allows only {}: each "
                               "thread needs 512MiB of it",
                               *requested, threads));
  }
  // On a nearly full disk, a job must wait for its turn instead of failing for lack of space. A
  // failure would delay its segment, and exclude it from the backlog for which appends are paced.
  const auto running_max = [this, data = settings_.options.data]() -> std::size_t {
    const storage::SpaceLedger* const ledger = ledger_;
    if (ledger == nullptr) return 1;
    const auto [used, capacity] = disk_use(data);
    return ledger->jobs_max({}, capacity - used);
  };
  // The cleaner and the disk limit wait for compression, so a busy CPU may slow these threads down,
  // but must not stop them as it would under SCHED_IDLE.
  idle_pool_ = std::make_unique<WorkPool>(
      WorkPoolOptions{.threads = threads,
                      .nice = kRequestThreadNice,
                      .name = "idle",
                      .yield_handler = cpu_limiter_->handler_for(CpuLimiter::Kind::kMaintenance),
                      .running_max = running_max});
}

Pools App::Impl::pools_for(GroupId group) {
  const MutexLock lock(groups_mutex_);
  return {.flush = flush_pool_.get(),
          .read = read_pool_.get(),
          .background = background_pool_.get(),
          .prepare = prepare_pool_.get(),
          .idle = &idle_queues_.try_emplace(group, *idle_pool_).first->second,
          .search = search_pool_.get(),
          .store = store_pool_.get(),
          .flush_times = &latencies_.flush};
}

Result<void> App::Impl::open_groups(const Joined& joined) {
  const Options& options = settings_.options;
  start_threads();
  boot_env_ = std::make_unique<AsioEnv>(reactors_->context(0), pools_for(kMetaGroup), clock_,
                                        logging_, [](const net::PeerMessage& /*message*/) {});
  const SegmentStoreOptions segments = segment_options(options, *resources_);
  host_ = std::make_unique<GroupHost>(GroupHostDeps{
      .root = storage_->root(),
      .bootstrap = joined.bootstrap,
      .make_log = make_segmented_log({}),
      .open_log = open_segmented_log(segments),
      .store = storage_->state_store(),
      .reset_store = [this] { return storage_->reset_state_store(); },
      .make_env = [this](GroupId group) -> std::unique_ptr<Env> {
        const std::size_t reactor = reactor_for(group);
        return std::make_unique<AsioEnv>(
            reactors_->context(reactor), pools_for(group), clock_, logging_,
            [this, reactor](net::PeerMessage& message) { links_->send(reactor, message); });
      },
      .boot_env = *boot_env_,
      .defaults = stream_defaults(options),
      .cluster_key = keys_.public_key(),
      .consumer_limits = {.shard_bytes = resources_->memory().consumer_shard,
                          .member_bytes = resources_->memory().consumer_members,
                          .memory = resources_->budgets().memory},
      .purge_interval = options.purge_interval,
      .raft = raft_options(generate_number()),
      .tick = kTick,
      .replace_after = options.replace_after,
      .snapshot_bytes_per_second = options.snapshot_rate.value_or(0),
      .begin_repair = repair_segmented_log(segments),
      .run_all =
          [this, segments](std::vector<Task> openings) {
            open_in_parallel(std::move(openings), *resources_, segments, logging_);
          },
      .max_feature_level = options.max_feature_level,
      .on_unsupported_level = [this](const Error& why) { end(why); }});
  ledger_ = host_->disk_limit().ledger().get();
  host_->metadata().set_cluster_token(token_file_->token());
  // Recovering large logs can outlast a liveness probe. During a quick restart, the port stays
  // closed: clients and proxies try another node after a refused connection, but not after a 503.
  if (!options.peers.empty()) open_startup_http(std::chrono::seconds(5));
  TRY_ASSIGN(report, host_->open());
  report_ = report;
  open_tier(segments);
  TRY(start_disk_limit());
  TRY(check_token());
  TRY(forget_joining(storage_->root()));
  TRY_ASSIGN(start, count_start(storage_->root(), generate_number()));
  TRY(connect_cluster(joined, start));
  return start_groups();
}

void App::Impl::open_tier(const SegmentStoreOptions& segments) {
  if (settings_.options.backup_url.empty()) return;
  const auto connect = [this]() -> Result<BackupTierStore::Connection> {
    TRY_ASSIGN(keys, net::read_backup_keys(settings_.options.backup_key_file));
    TRY_ASSIGN(store, storage::open_store(settings_.options.backup_url, cancel_downloads_));
    return BackupTierStore::Connection{.store = std::move(store),
                                       .keys = {.encryption = std::move(keys)}};
  };
  host_->resources().tier_cache = std::make_shared<TierCache>(
      std::make_unique<BackupTierStore>(connect, host_->identity().cluster.text(),
                                        segments.column_cache),
      budgets().memory, budgets().memory.options().units / 4,
      TierAccounting{.users = [this] { return host_->metadata().users(); },
                     .thread_cpu_time = thread_cpu_time});
}

Result<void> App::Impl::connect_cluster(const Joined& joined, const StartNumber& start) {
  TRY_ASSIGN(zone, zone_of(settings_.options));
  net::RpcServerOptions options = rpc_options(settings_.options, *resources_, logging_);
  options.tls = keys_.server();
  options.session.hello = hello_of(host_->identity(), options.session.limits);
  options.for_nodes = [this](const net::ConnectionInfo& info, MoveOnlyFunction<void()> wake) {
    return links_->sessions()(info, std::move(wake));
  };
  if (!settings_.options.backup_url.empty()) {
    backups_ = std::make_unique<BackupSchedule>(
        settings_, host_->identity().cluster.text(), reactors_->contexts().size(),
        resources_->memory().total, cpu_limiter_->handler_for(CpuLimiter::Kind::kYieldOnly));
  }
  services_ = std::make_unique<ServiceContext>(
      ServiceContext{.router = host_->router(),
                     .resources = host_->resources(),
                     .info = node_info(),
                     .address_of = [this](NodeId node) { return links_->address_of(node); },
                     .access = access_policy(settings_.options),
                     .budgets = resources_->budgets(),
                     .thread_cpu_time = thread_cpu_time});
  services_->ingest_rules = std::make_shared<NodeIngestRules>();
  services_->audit = std::make_shared<AuditLog>(host_->router(), audit_options());
  host_->resources().audit = std::bind_front(&AuditLog::note_deletion, services_->audit);
  front_ends_ = std::make_unique<FrontEnds>(
      FrontEnds::Deps{.node = *services_,
                      .logging = logging_,
                      .latencies = latencies_,
                      .defaults = stream_defaults(settings_.options),
                      .cluster_id = host_->identity().cluster.text(),
                      .outbound = outbound_policy(settings_.options),
                      .kafka_external_address = settings_.options.kafka_external_address});
  options.requires_login = [this] { return requires_login(services_->router, services_->access); };
  front_ends_->serve_kafka(options);
  server_ =
      std::make_unique<net::RpcServer>(options, reactors_->contexts(), front_ends_->handler());
  TRY(server_->bind());
  front_ends_->set_endpoint(bound_address(), front_end_threads());
  create_alert_service();
  host_->router().set_internal_client(std::bind_front(&FrontEnds::call_cluster, front_ends_.get()));
  const std::vector<boost::asio::io_context*> reactors = reactors_->contexts();
  links_ = std::make_unique<PeerTransport>(PeerTransport::Deps{
      .host = *host_,
      .reactors = reactors,
      .address =
          settings_.options.advertise.empty() ? bound_address() : settings_.options.advertise,
      .zone = zone,
      .start = start,
      .root = storage_->root(),
      .addresses = joined.addresses,
      .seed_addresses = settings_.options.peers.empty() ? std::vector{settings_.options.join}
                                                        : peer_addresses(settings_.options),
      .access = services_->access,
      .tls = [this] { return keys_.client(); },
      .hello = options.session.hello,
      .report = [this](const std::string& text) { logging_.write(Severity::kWarn, text); },
      .clock = read_clocks,
      .correct_clock = [this](const ClockCheck& check) { clock_.on_check(check); },
      .outdated = [this](const Error& why) { end(why); }});
  return {};
}

std::string App::Impl::node_url() const {
  auto address = http_address(settings_.options);
  if (!address || address->port == 0) return {};
  const std::string scheme = http_options(*address).plain_text ? "http://" : "https://";
  const auto is_wildcard = [](const HostPort& at) {
    return at.host == "0.0.0.0" || at.host == "::";
  };
  if (is_wildcard(*address)) {
    const auto advertised = parse_host_port(advertised_address(settings_.options));
    address->host = !advertised || is_wildcard(*advertised) ? "localhost" : advertised->host;
  }
  return scheme + print_address(*address, address->port);
}

void App::Impl::create_alert_service() {
  const Options& options = settings_.options;
  alerts_ = std::make_unique<alerts::AlertService>(
      alerts::AlertService::Deps{.node = *services_,
                                 .clients = front_ends_->clients(),
                                 .logging = logging_,
                                 .stall_watch = *stall_watch_,
                                 .outbound = outbound_policy(options),
                                 .query_timeout = options.query_timeout,
                                 .state_bytes_max = resources_->memory().alert_states,
                                 .public_url = options.http_public_url,
                                 .node_url = node_url()});
  services_->serve_alerts = std::bind_front(&alerts::AlertService::serve, alerts_.get());
}

Result<void> App::Impl::start_groups() {
  const bool needs_others = host_->router().hosted_group(kMetaGroup)->wants_repair();
  // Shared because the callback may run after a failed start.
  auto serving = std::make_shared<std::promise<void>>();
  host_->start([serving] { serving->set_value(); });
  // Repair needs the server, which receives the replies of other nodes.
  if (needs_others) {
    TRY(server_->start());
    open_startup_http();
  }
  listening_ = needs_others;
  serving->get_future().wait();
  serving_ = true;
  // Check again: the rotation may be in the log after the checkpoint.
  TRY(check_token());
  TRY(token_file_->store(token_file_->token()));
  // A node with a full disk must still start.
  if (const auto copied = token_file_->synchronize_copy(); !copied) {
    logging_.write(Severity::kWarn, "the token has no second copy until the next start: " +
                                        copied.error().message());
  }
  // The main thread may block on the disk, and the peers must hear of that.
  const auto tick = [this] {
    host_->on_tick();
    boot_env_->wake_at(clock_.now().monotonic + kSecond);
  };
  boot_env_->on_wake(tick);
  boot_env_->post(tick);
  // The first requests may arrive before that tick.
  host_->router().on_meta([](MetaGroup& meta) { meta.refresh_users(); });
  front_ends_->handler().open();
  return {};
}

AuditLog::Options App::Impl::audit_options() {
  const Options& options = settings_.options;
  return {.enabled = options.audit_mode != "off",
          .without_users = options.audit_mode == "on",
          .retention_ms = options.audit_retention ? options.audit_retention->count() : -1,
          .retention_is_default = !settings_.sources.contains("audit.retention"),
          .seed = generate_number(),
          .sanitize = [this](std::string_view text) { return logging_.sanitized(text); },
          .warn = [this](const std::string& text) { logging_.write(Severity::kWarn, text); }};
}

GrowthPolicy App::Impl::growth_policy() const {
  const Options& options = settings_.options;
  const auto [used, capacity] = disk_use(options.data);
  const std::uint64_t limit =
      host_->disk_limit().is_limited() ? host_->disk_limit().limit() : capacity;
  const std::uint64_t replicas = std::min<std::uint64_t>(
      replicas_for(resources_->cores(), resources_->memory().total),
      replicas_within(limit, capacity - used, host_->router().hosted_groups()->size()));
  return {.replicas = static_cast<std::uint32_t>(replicas), .fixed = options.groups_fixed};
}

NodeInfo App::Impl::node_info() {
  const storage::NodeIdentity& identity = host_->identity();
  std::string cluster(identity.cluster.bytes.size(), '\0');
  std::memcpy(cluster.data(), identity.cluster.bytes.data(), cluster.size());
  return {
      .cluster_id = std::move(cluster),
      .node_id = identity.node.value(),
      .version = server_version(),
      .data_directory = settings_.options.data,
      .start_time = start_time_,
      .uptime_ms =
          [this] {
            return static_cast<std::uint64_t>(std::chrono::duration_cast<std::chrono::milliseconds>(
                                                  std::chrono::steady_clock::now() - started_)
                                                  .count());
          },
      .disk_free_bytes = [this] { return storage_->root().free_bytes().value_or(0); },
      .disk_use = [this] { return disk_use(settings_.options.data); },
      .resident_bytes = resident_bytes,
      .retained_bytes_max = resources_->memory().retained_data,
      .cpu_time = process_cpu_time,
      .stalls = [this] { return stall_watch_->stalls(); },
      .connections =
          [this] {
            return static_cast<std::uint32_t>(server_->counters().connections_open.load());
          },
      .connections_without_login =
          [this] { return server_->without_login() + unauthenticated_.count(); },
      .http_port = [this] { return http_port(); },
      .insecure = settings_.options.insecure,
      .clock_ahead = [this] { return links_->clock_ahead(); },
      .set_log_level = [this](std::string_view level) { return change_log_level(level); },
      .make_user_key = generate_user_key,
      .cluster_key = [this] { return keys_.public_key(); },
      .sign_backup =
          [this](std::string_view digest) {
            const auto keys = keys_.keys();
            return keys ? keys->sign_backup(digest) : std::string();
          },
      .alerting = [this] { return alerts_->status(); },
      .backup = [this] { return backups_ ? std::optional(backups_->status()) : std::nullopt; },
      .certificate = [this] { return certificate_->status(); },
      .certificate_expiration = [this] { return certificate_->expiration(); },
      .disk_limit = &host_->disk_limit(),
      .growth_policy = [this] { return growth_policy(); },
      .problems =
          [this] {
            auto problems = alerts_->problems();
            for (auto& each : front_ends_->access_log().problems())
              problems.push_back(std::move(each));
            if (backups_) std::ranges::move(backups_->problems(), std::back_inserter(problems));
            return problems;
          }};
}

Result<void> App::Impl::open_syslog() {
  if (!syslog::SyslogService::is_enabled(settings_.options)) return {};
  syslog_ = std::make_unique<syslog::SyslogService>(
      syslog::SyslogService::Deps{.options = settings_.options,
                                  .node = *services_,
                                  .clients = front_ends_->clients(),
                                  .tls = *keys_.server(),
                                  .access_log = front_ends_->access_log(),
                                  .logging = logging_,
                                  .threads = front_end_threads()});
  return syslog_->start();
}

Result<void> App::Impl::open_http() {
  startup_http_.reset();
  const auto address = http_address(settings_.options);
  if (!address) return {};
  CHECK(services_ != nullptr);
  http::HttpServerOptions server = http_options(*address);
  server.threads = front_end_threads();
  http_ = std::make_unique<http::HttpService>(
      http::HttpService::Deps{.server = std::move(server),
                              .clients = front_ends_->clients(),
                              .node = *services_,
                              .latencies = latencies_,
                              .unauthenticated = unauthenticated_,
                              .log = front_ends_->access_log(),
                              .syslog = syslog_ ? &syslog_->counters() : nullptr,
                              .elasticsearch_version = settings_.options.elasticsearch_version,
                              .sso = front_ends_->sso(),
                              .host_names = names_of_node(settings_.options),
                              .query_timeout = settings_.options.query_timeout,
                              .pending_catch_up = [this] { return catch_up_->pending(); }});
  const auto started = http_->start();
  if (started) {
    http_port_ = http_->port();
    return {};
  }
  http_.reset();
  if (settings_.options.http != "auto") return started;
  logging_.write(Severity::kWarn, started.error().message() + "; choose another with --http");
  return {};
}

std::string App::Impl::bound_address() const {
  return print_address(*parse_host_port(settings_.options.listen), server_->port());
}

Result<void> App::Impl::announce() {
  const Options& options = settings_.options;
  const std::string address = bound_address();
  const auto http_endpoint = http_address(options);
  const bool serves_http = http_ && http_endpoint;
  logging_.write(
      Severity::kInfo,
      ready_line(options, report_,
                 {.listening = address,
                  .http = serves_http ? print_address(*http_endpoint, http_->port()) : "",
                  .start_time = std::chrono::duration_cast<std::chrono::milliseconds>(
                      std::chrono::steady_clock::now() - started_),
                  .files_max = resources_->files()}));
  // Any other node learns the users from the metadata group first.
  if (report_.made && options.join.empty() && options.peers.empty()) warn_if_no_users();
  if (!report_.made && report_.groups != options.groups + 1 && options.groups_fixed) {
    logging_.write(Severity::kWarn,
                   fmt::format("groups = {} applies only to a new data directory; this one has {}",
                               options.groups, report_.groups - 1));
  }
  ready_ = true;
  const Result<void> written = port_file_.write(server_->port());
  if (!written && written.error().code() == Errc::kTooManyFiles) {
    return fail(
        Errc::kTooManyFiles,
        fmt::format("{}: the limit is {}; raise LimitNOFILE= of the service, or 'ulimit -n'",
                    written.error().message(), resources_->files()));
  }
  TRY(written);
  sd_notify(fmt::format("READY=1\nSTATUS=listening on {}\nMAINPID={}", address, ::getpid()));
  return {};
}

void App::Impl::shed_traffic() {
  using std::chrono::milliseconds;
  using Clock = std::chrono::steady_clock;
  const auto end = Clock::now() + settings_.options.shutdown_delay;
  sd_notify("STOPPING=1");
  host_->router().fitness().set_stopping();
  // Without its ticks, the state of the probes would go stale, and audit events would wait.
  while (Clock::now() < end) {
    watch_directory();
    interruptible_sleep(std::clamp(std::chrono::ceil<milliseconds>(end - Clock::now()),
                                   milliseconds(0), milliseconds(1000)));
  }
}

void App::Impl::stop_inputs() {
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(2);
  startup_http_.reset();
  // The two drain at the same time, or a node without a quorum would exceed kStopMax.
  if (http_) http_->drain();
  if (syslog_) syslog_->stop();
  if (http_) http_->wait_drained(deadline);
  // The requests may have needed these.
  cancel_downloads_ = true;
  if (alerts_) alerts_->begin_stop();
  http_.reset();
  syslog_.reset();
}

bool App::Impl::stop() {
  if (std::exchange(stopped_, true)) return true;
  const auto deadline = std::chrono::steady_clock::now() + kStopMax;
  const auto left = [deadline] {
    return std::max(std::chrono::milliseconds(0),
                    std::chrono::duration_cast<std::chrono::milliseconds>(
                        deadline - std::chrono::steady_clock::now()));
  };
  bool in_time = true;
  port_file_.remove();
  if (backups_) backups_->stop();
  stop_inputs();
  if (front_ends_) front_ends_->cancel_clients();
  if (alerts_) alerts_->stop();
  if (server_) server_->drain();
  if (serving_) {
    // Shared because a stuck group may run the callback after the wait has timed out.
    auto groups = std::make_shared<std::promise<void>>();
    auto stopped = groups->get_future();
    host_->stop([groups] { groups->set_value(); });
    in_time = stopped.wait_for(left()) == std::future_status::ready;
  }
  if (links_) links_->stop();
  if (server_) {
    // This also closes peer connections.
    server_->drain();
    // Give pending replies time to be sent.
    if (!server_->wait_closed(std::min(left(), std::chrono::milliseconds(500)))) server_->stop();
    in_time = server_->wait_closed(left()) && in_time;
  }
  if (reactors_) reactors_->stop();
  alerts_.reset();
  if (front_ends_) front_ends_->close_clients();
  flush_pool_.reset();
  read_pool_.reset();
  background_pool_.reset();
  prepare_pool_.reset();
  idle_pool_.reset();
  search_pool_.reset();
  store_pool_.reset();
  cpu_limiter_.reset();
  server_.reset();
  backups_.reset();
  links_.reset();
  host_.reset();
  boot_env_.reset();
  reactors_.reset();
  storage_.reset();
  if (ready_)
    logging_.write(Severity::kInfo, in_time ? "stopped" : "stopped before all work was finished");
  return in_time;
}

void App::Impl::reload(const Result<Settings>& settings) {
  if (!settings) {
    logging_.write(Severity::kWarn,
                   fmt::format("configuration not reloaded: {}; the log level stays {}",
                               settings.error().message(), logging_.level()));
    return;
  }
  // The level was validated when the settings were parsed.
  CHECK(change_log_level(settings->options.log_level).has_value());
  // A restart in the middle of a rebuild could cost the groups their quorum.
  const std::optional<std::uint64_t> rate = settings->options.snapshot_rate;
  if (host_) host_->set_snapshot_rate(rate.value_or(0));
  logging_.write(Severity::kInfo, fmt::format("cluster.snapshot_rate is {}",
                                              rate ? exact_size(*rate) + "/s" : "unlimited"));
}

Result<std::string> App::Impl::change_log_level(std::string_view level) {
  TRY_ASSIGN(before, logging_.set_level(level));
  logging_.audit(fmt::format("log level {} (was {})", level, before));
  return before;
}

}  // namespace lignum::server
