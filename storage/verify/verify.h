#pragma once

// Offline verification of a data directory, used by `logctl verify DIR`. It reads every file and
// changes nothing.
//
// It checks the files that the server would open (the node's identity, the Raft terms and votes,
// and for every Raft group its log segments, the manifest that lists them and its snapshot files)
// with the server's own decoders and rules. For each corrupt range it reports the position and the
// consequence for the next startup. The LevelDB database is checked only as a unit. Uses one thread
// and holds one file in memory at a time.

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/io/file.h"
#include "storage/verify/verify_report.h"

namespace lignum::storage {

struct VerifierOptions {
  // Set to false only if no server can have the directory open. Taking the lock creates its file.
  bool take_lock = true;
  // Checks the directory of the state database without changing it. Any error other than kCorrupt
  // means that it could not be checked. If not set, the database is not checked.
  CopyableFunction<Result<void>(Directory& state)> check_database;
};

// Checks the directory and reports the results to `visitor`. Corruption is a finding, not an error.
// kLocked if a server uses the directory; kNotFound if it is not a data directory; kUnsupported if
// it has an unsupported feature level; kIo if a directory cannot be read.
[[nodiscard]] Result<VerifyTotals> verify_data_directory(Directory& root,
                                                         const VerifierOptions& options,
                                                         VerifyVisitor& visitor);

}  // namespace lignum::storage
