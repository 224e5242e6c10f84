#pragma once

// Validates and authorizes the requests about stream policies, saved searches, ingest rules and
// markers (net/proto/documents.proto). serve_documents() supplies the metadata, and commits the
// changes.
//
//   kind          visible to                              changed by
//   policy        users with a permission on its streams  users who may manage its whole pattern
//   search        Principal::may_view()                   its owner
//   ingest rule   the writers of its streams              administrators
//   marker        users who may change it                 users who may change its object

#include <optional>
#include <string>

#include "net/proto/commands.pb.h"
#include "net/proto/documents.pb.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/state/meta/document_table.h"
#include "server/state/meta/rule_table.h"

namespace lignum::server {

struct DocumentInputs {
  const wire::DocumentsRequest& request;
  const Caller& caller;
  const AccessPolicy& access;
  const AccessTable& users;
  const RuleSet& rules;
  const DocumentSet& documents;
  WallTime now;
  // Compiles the query of a search or an ingest rule. Called only for an authorized caller.
  CopyableFunction<Result<void>(const schema::Document&)> check_query;
};

struct DocumentDecision {
  // The reply to a request that changes nothing.
  std::string json{};
  // Otherwise the change, and its description for the audit log.
  std::optional<schema::DocumentCommand> command{};
  std::string audit_detail{};
};

// Pure, but too slow for a reactor. A document that the caller may not see is kNotFound.
[[nodiscard]] Result<DocumentDecision> decide_document_request(const DocumentInputs& inputs);

}  // namespace lignum::server
