#pragma once

// The JSON of stream policies, saved searches, ingest rules and markers, which HTTP and the native
// protocol share. server/http/openapi.yaml describes it. All functions are pure.

#include <string>
#include <string_view>

#include "net/proto/commands.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/state/meta/document_table.h"

namespace lignum::server {

// Returns a document that has only the kind, owner and name for which `id` stands. Fails with
// kInvalidArgument if no document can have that ID.
[[nodiscard]] Result<schema::Document> parse_document_id(schema::Document::Kind kind,
                                                         std::string_view id);

// Adds the members of the JSON object `text` to a result of parse_document_id(). Validates all but
// the query. Fails with kTooLarge, or with kInvalidArgument, naming the member.
[[nodiscard]] Result<schema::Document> read_document(schema::Document document,
                                                     std::string_view text, WallTime now);

// The result is canonical, and read_document() accepts it. `all` supplies the document's marker.
[[nodiscard]] std::string document_json(const schema::Document& document, const DocumentSet& all,
                                        bool editable);

// Describes a change for the audit log. Either document may be null. Queries and free text are
// omitted, because they may contain a secret.
[[nodiscard]] std::string describe_document_change(const schema::Document* after,
                                                   const schema::Document* before);

}  // namespace lignum::server
