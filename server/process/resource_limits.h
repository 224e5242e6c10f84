#pragma once

// The resource limits of the process (memory, file descriptors and threads) and how they are
// divided.
//
// Data groups store the records and the state of Kafka consumer groups. The state database is the
// node's LevelDB database. Callers are the external clients of the server, and internal clients are
// the node's own front ends, such as HTTP, which send requests for those callers. The server
// creates one Resources object at startup.

#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <optional>
#include <string>
#include <utility>

#include "net/wire/resource_budget.h"
#include "net/wire/session_resources.h"
#include "raft/base/time.h"
#include "server/process/logging.h"
#include "server/settings/options.h"

namespace lignum::server {

// Returns the resident set size, or 0 if it is unknown.
[[nodiscard]] std::uint64_t resident_bytes();
// Returns the used bytes of the file system of `path`, and the sum of used and available bytes, as
// `df` counts them. Both are 0 if unknown.
[[nodiscard]] std::pair<std::uint64_t, std::uint64_t> disk_use(const std::string& path);
// User and system time since the start of the process.
[[nodiscard]] Duration process_cpu_time();
// The same for the calling thread.
[[nodiscard]] Duration thread_cpu_time();

// The user that the process runs as: its name, or its number if it has none.
[[nodiscard]] std::string user_name();

// Returns `path` as an absolute path, for log messages and status output, whose readers have other
// working directories.
[[nodiscard]] std::string absolute_path(const std::string& path);

// The soft limit on open files, before and after raise_file_limit().
struct FileLimit {
  std::uint64_t before = 0;
  std::uint64_t now = 0;
};
// Raises the soft limit to the hard limit. Call it early; child processes inherit the limit.
FileLimit raise_file_limit();

// File descriptors reserved for storage: one per 64 MiB log file, two per group, and some for the
// state database.
inline constexpr std::size_t kReservedFiles = 4096;

// Returns how many of the `wanted` connections are allowed if the process may open `files` files
// (0: unknown). 4096 descriptors are reserved for storage, or half of a low limit, because a log
// without a free descriptor refuses appends or terminates the process.
[[nodiscard]] std::size_t connections_within(std::uint64_t files, std::size_t wanted);

// The memory limits of the process and its components. limits.memory covers the whole process and
// is divided once, at startup:
//
//     fixed         code, threads, the state database, tables that locate entries, write buffers
//     scratch       batches that the I/O threads decompress for validation
//     cache         the newest records of every group, for tailing readers
//     search_index  the column file that is being written
//     column_cache  metadata and batches that were recently decoded from column files
//     logins        connections that have not authenticated (net::LoginSlots)
//     internal      requests of internal clients (net::Budgets::internal_memory)
//     callers       the rest: requests, replies and connection buffers (net::Budgets::memory)
//
// Consumer groups are charged to the callers' pool as they grow, within limits of their own. So is
// the memory for retained data: the summaries of segments, and the state of producers.
struct MemoryPlan {
  // The total of limits.memory=auto on a machine with between 683 MiB and 2 GiB.
  static constexpr std::uint64_t kDefault = std::uint64_t{512} << 20;
  static constexpr std::uint64_t kFixed = std::uint64_t{32} << 20;
  // The number of copies of an append that may be in memory on its way to the disk.
  static constexpr std::uint64_t kCopies = net::SessionResources::kCopies;

  // The memory limit of the process. All sizes here are in bytes.
  std::uint64_t total = kDefault;
  // The sum of the parts in the table above. It exceeds `total` if `total` cannot hold the smallest
  // useful pools.
  std::uint64_t planned = 0;
  // These five are the parts of the same names in the table above.
  std::size_t callers = 0;
  std::size_t internal = 0;
  std::size_t logins = 0;
  std::size_t search_index = 0;
  std::size_t column_cache = 0;
  // The most that the callers' pool gives up for retained data; 0 if it has nothing to spare.
  std::size_t retained_data_charge = 0;
  // The memory for retained data above which the node may exceed `total`.
  std::size_t retained_data = 0;
  // The size of the record cache of each group.
  std::size_t cache = 0;
  // The limit for the stored offsets and members of consumer groups in one shard.
  std::size_t consumer_shard = 0;
  // The limit for the live members of consumer groups in one data group.
  std::size_t consumer_members = 0;
  // The limit for the states of all alert rules, while this node evaluates them.
  std::size_t alert_states = 0;
  // How much contiguous freed memory malloc may retain.
  std::size_t retained = 0;
};

// Divides the memory among the components of a node with `groups` groups. `requested` is the
// setting limits.memory. If it is nullopt, the total is a quarter of `limit`, the result of
// memory_limit(). A small machine gives more: three quarters, up to kDefault.
[[nodiscard]] MemoryPlan plan_memory(std::optional<std::uint64_t> requested, std::uint64_t limit,
                                     std::uint32_t groups);

// Returns the number of threads that compress and index segments: `requested`, or half of the
// cores. They divide `plan.search_index`, so there are only as many as get 48 MiB each, but at
// least one.
[[nodiscard]] std::size_t compression_threads(std::optional<std::uint32_t> requested,
                                              std::size_t cores, const MemoryPlan& plan);

// Returns the number of malloc arenas for a process that may use `cores` cores.
[[nodiscard]] std::size_t malloc_arenas(const MemoryPlan& plan, std::size_t cores);

// Returns the number of data replicas that suits a node: one for each core if `memory_bytes`, the
// total of its plan, allows that, but at least eight.
[[nodiscard]] std::uint32_t replicas_for(std::size_t cores, std::uint64_t memory_bytes);
// Returns the number of data replicas for which a node has disk space. It hosts `hosted` now.
// `limit_bytes` is limits.disk, or the size of the disk.
[[nodiscard]] std::uint64_t replicas_within(std::uint64_t limit_bytes, std::uint64_t free_bytes,
                                            std::size_t hosted);

// Configures malloc to keep no more than the plan allows. Called before any thread starts.
void tune_malloc(const MemoryPlan& plan, std::size_t cores);
// Returns freed memory to the OS if malloc retains a lot. Allocations on other threads may block
// for a few milliseconds.
void trim_malloc(const MemoryPlan& plan, std::size_t cores);

// Returns the memory of the machine, or the limit of its control group (container or service) if
// that is lower. Control groups are nested, and the lowest limit counts. Reads versions 1 and 2,
// also side by side. `root` contains /proc and the mounted control groups; tests pass another
// directory. Returns 0 if the limit is unknown.
[[nodiscard]] std::uint64_t memory_limit(const std::filesystem::path& root = "/");
// Returns `machine_cores`, or the CPU limit of the control group, rounded up, if that is lower. The
// result is at least 1. See memory_limit() for `root`.
[[nodiscard]] std::size_t usable_cores(std::size_t machine_cores,
                                       const std::filesystem::path& root = "/");

// Raises the open file limit and divides the memory. Warns if the settings exceed what is
// available. Must be created before any thread starts, and before opening files or allocating much
// memory.
class Resources {
 public:
  Resources(const Options& options, Logging& logging);

  // The open file limit.
  [[nodiscard]] std::uint64_t files() const { return files_; }
  // The maximum number of client connections.
  [[nodiscard]] std::size_t connections() const { return connections_; }
  // The number of cores for which thread pools are sized.
  [[nodiscard]] std::size_t cores() const { return cores_; }
  [[nodiscard]] const MemoryPlan& memory() const { return memory_; }
  // The limits on memory and concurrent work that all connections share.
  [[nodiscard]] const net::Budgets& budgets() const { return budgets_; }

  // Charges the memory pool for the `bytes` that retained data now takes, up to
  // MemoryPlan::retained_data_charge. Called on the same thread as release_memory().
  void charge_retained_data(std::uint64_t bytes);
  // Gives the freed memory that malloc retains back to the OS, if the node is nearly idle or uses
  // more than two thirds of what retained data leaves of its memory limit. `traffic` is the total
  // of bytes received and sent since startup. Called about once a second.
  void release_memory(std::uint64_t traffic);

 private:
  std::uint64_t files_ = 0;
  std::size_t connections_ = 0;
  std::size_t cores_ = 0;
  MemoryPlan memory_;
  net::Budgets budgets_;
  net::Grant retained_data_;
  // `traffic` and the process's CPU time at the last call of release_memory().
  std::uint64_t traffic_ = 0;
  Duration cpu_time_{};
};

}  // namespace lignum::server
