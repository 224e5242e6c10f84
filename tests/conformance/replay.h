#pragma once

// Runs one of the oracle's scripts against a world of this project's cores and compares their
// state. Not thread-safe.

#include <cstddef>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "tests/conformance/datadriven.h"
#include "tests/conformance/golden.h"
#include "tests/support/raft_cluster.h"
#include "tests/support/raft_script.h"

namespace lignum::conformance {

// Returns the log of a host in the oracle's terms and entry kinds, including entries that the core
// has accepted but not yet output.
std::vector<GoldenEntry> entries_of(const world::RaftHost& host);
// Returns what is on the host's disk.
std::vector<GoldenEntry> durable_entries_of(const world::RaftHost& host);
std::string describe(const GoldenEntry& entry);

// Compares the role, term, vote and log of every node immediately after a directive. The result is
// empty if they agree.
std::string compare_state(world::RaftCluster& world, const GoldenDirective& golden);
// Compares the role, term, leader, commit index, log and configuration of every node once settled.
// With kAnywhere, the logs may start at different indexes, because one core may send a snapshot
// where the other sends entries.
enum class LogStart : std::uint8_t { kSame, kAnywhere };
std::string compare_settled(world::RaftCluster& world, const GoldenDirective& golden,
                            LogStart start);
// Comparisons of the query results that scripts print.
std::string compare_raft_log(world::RaftCluster& world, const Block& block);
std::string compare_raft_state(world::RaftCluster& world, const Block& block);
// If `flow` is set, also compares the next index and the paused state.
enum class StatusDetail : std::uint8_t { kState, kFlow };
std::string compare_status(world::RaftCluster& world, const Block& block, StatusDetail detail);

// The settings that match the oracle's options, terms and rejections.
world::ScriptSettings oracle_settings(world::OutputPolicy taking);

// Searches for seeds that give a node the election timeout that the script sets.
std::map<world::Node, std::uint64_t> seeds_for(std::span<const Block> blocks,
                                               world::OutputPolicy taking);

}  // namespace lignum::conformance
