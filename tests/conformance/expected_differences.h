#pragma once

// Lists the oracle's scripts in which this core intentionally behaves differently. The list was
// written before the first run against the oracle. Every other script must agree in every hard
// class. In the listed scripts, differences from the first membership change (or forgotten leader)
// onward are counted, and printed if LIGNUM_ORACLE_SHOW is set.
//
// The first run did not add or remove any file. It revealed these timing differences, for which the
// adapter compensates (oracle_settings in replay.cc):
// - Vote requests and heartbeat replies carry a term, so this core holds them until the term is
//   durable; the oracle sends them immediately. This affects only
//   async_storage_writes_append_aba_race.txt.
// - This core rejects a membership change until the leader has committed an entry of its own term;
//   the oracle accepts it. In single-node groups, the leader's host runs once before the change is
//   proposed.
// - A rejected change leaves no entry in the log. The oracle appends an empty entry instead, so the
//   adapter proposes one.
// - In the oracle, only the follower's ack informs the leader that its snapshot has arrived.
//
// One difference was a bug in this core and has been fixed: a new leader sent heartbeats along with
// its first entry, and the replies caused every follower to be probed twice
// (snapshot_succeed_via_app_resp_behind.txt).

#include <array>
#include <string_view>

namespace lignum::conformance {

struct ExpectedDifference {
  std::string_view file;
  std::string_view reason;
};

inline constexpr std::array kExpectedDifferences = {
    ExpectedDifference{
        .file = "campaign_learner_must_vote.txt",
        .reason = "joint only: promoting the learner takes a joint entry and one that leaves it"},
    ExpectedDifference{
        .file = "confchange_disable_validation.txt",
        .reason =
            "validation is never off; a change of learners alone needs no joint configuration"},
    ExpectedDifference{
        .file = "confchange_v1_add_single.txt",
        .reason = "joint only, and in force at append: a voter more takes two entries, and "
                  "the leader alone commits neither"},
    ExpectedDifference{
        .file = "confchange_v1_remove_leader.txt",
        .reason = "joint only; the removed leader steps down once the leave is committed"},
    ExpectedDifference{
        .file = "confchange_v1_remove_leader_stepdown.txt",
        .reason = "joint only, and in force at append: removing the leader takes two entries"},
    ExpectedDifference{
        .file = "confchange_v2_add_double_auto.txt",
        .reason = "configuration at append: the new voters are asked before it commits, and "
                  "the joint one is left when committed, not when applied"},
    ExpectedDifference{
        .file = "confchange_v2_add_double_implicit.txt",
        .reason = "configuration at append: the new voter is asked before it commits"},
    ExpectedDifference{
        .file = "confchange_v2_add_single_auto.txt",
        .reason = "joint only, and in force at append: a voter more takes two entries"},
    ExpectedDifference{
        .file = "confchange_v2_add_single_explicit.txt",
        .reason = "configuration at append: the new voter is asked before it commits"},
    ExpectedDifference{
        .file = "confchange_v2_replace_leader.txt",
        .reason = "configuration at append; the removed leader steps down once the leave is "
                  "committed"},
    ExpectedDifference{
        .file = "confchange_v2_replace_leader_stepdown.txt",
        .reason = "configuration at append: the leave of the joint configuration is in force "
                  "before it commits"},
    ExpectedDifference{.file = "forget_leader_read_only_lease_based.txt",
                       .reason = "no leases: a follower may always forget its leader"},
};

}  // namespace lignum::conformance
