# Base types used by every layer, and the Raft core.
lignum_library(lignum_base SOURCES base/check.cc base/error.cc base/function.cc)

lignum_library(lignum_raft
  SOURCES
    commitment.cc
    config_history.cc
    core.cc
    debug_format.cc
    election.cc
    invariants.cc
    leader.cc
    follower.cc
    log_view.cc
    membership.cc
    messages.cc
    options.cc
    progress.cc
    quorum.cc
    read_index_tracker.cc
    reconfiguration.cc
    quorum_loss_recovery.cc
    write_tracker.cc
  PUBLIC lignum_base)
