#pragma once

// Reads and changes stream policies, saved searches, ingest rules and the markers of sets. A
// document is a JSON object with the members that server/http/openapi.yaml describes. Its ID is
// its name, or OWNER/NAME for a search that has an owner.
//
// All functions block, and may be called from any thread except the client's own. A read reflects
// every change that was acknowledged before it. A document that the caller may not see is
// kNotFound. A change fails with kUnsupported below feature level 2, and with kUnknownOutcome if
// its reply is lost.

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <cstdint>
#include <string_view>

#include "net/client/client.h"
#include "raft/base/error.h"

namespace lignum {

// The values are those of wire::DocumentsRequest::Kind.
enum class DocumentKind : std::uint8_t { kPolicy, kSearch, kIngestRule, kMarker, kSetting };

enum class PutMode : std::uint8_t {
  kCreate,   // fails with kAlreadyExists if the document exists
  kReplace,  // creates the document, or replaces all of it
  // Stores nothing. The users, roles and objects that the document names need not exist yet.
  kCheckOnly,
};

// Returns the documents that the caller may see, in the order of their IDs. A cluster of version
// 1.0 has none.
[[nodiscard]] Result<boost::json::array> list_documents(Client& client, DocumentKind kind);
// Returns the ingest rules that apply to `stream`, in the order in which they run. Needs the
// permission to write it; the stream need not exist.
[[nodiscard]] Result<boost::json::array> ingest_rules_of(Client& client, std::string_view stream);

[[nodiscard]] Result<boost::json::object> get_document(Client& client, DocumentKind kind,
                                                       std::string_view id);
// Returns the document in the canonical form that a listing has.
[[nodiscard]] Result<boost::json::object> put_document(Client& client, DocumentKind kind,
                                                       std::string_view id,
                                                       const boost::json::object& document,
                                                       PutMode mode);
[[nodiscard]] Result<void> remove_document(Client& client, DocumentKind kind, std::string_view id);

}  // namespace lignum
