#include "server/service/document_requests.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <string>
#include <string_view>
#include <utility>

#include "net/proto/commands.pb.h"
#include "net/proto/documents.pb.h"
#include "raft/base/error.h"
#include "server/access/access_table.h"
#include "server/access/principal.h"
#include "server/service/document_json.h"
#include "server/state/meta/document_table.h"

namespace lignum::server {

namespace {

using schema::Document;
using wire::DocumentsRequest;

constexpr std::size_t kDocumentPageBytes = std::size_t{256} << 10;
constexpr std::ptrdiff_t kSearchesPerOwnerMax = 100;

// True if `user` has `permission` on at least one of the streams that `pattern` can match.
bool has_permission_within(const User& user, Permission permission, std::string_view pattern) {
  return user.may(permission, pattern) || std::ranges::any_of(user.rules, [&](const Rule& rule) {
           return pattern_covers(pattern, rule.names) && rule.allows(permission, rule.names);
         });
}

// One request, whose kind and action are valid.
class DocumentRequest {
 public:
  explicit DocumentRequest(const DocumentInputs& inputs)
      : in_(inputs),
        request_(inputs.request),
        kind_(static_cast<Document::Kind>(request_.kind())),
        info_(info_of(kind_)),
        stored_(inputs.documents.of(kind_)),
        principal_(inputs.users, inputs.access, inputs.caller) {}

  [[nodiscard]] Result<DocumentDecision> decide() const {
    // The user was removed since the request was admitted.
    if (principal_.user() == nullptr && !principal_.is_admin())
      return fail(Errc::kUnauthenticated, "log in first");
    const DocumentsRequest::Action action = request_.action();
    if (action == DocumentsRequest::LIST) return list();
    TRY_ASSIGN(named, parse_document_id(kind_, request_.id()));
    if (action != DocumentsRequest::GET && action != DocumentsRequest::REMOVE)
      return put(std::move(named));
    const Document* const found = in_.documents.find(kind_, request_.id());
    if (found == nullptr || !may_view(*found)) {
      return fail(Errc::kNotFound,
                  fmt::format("{} '{}' does not exist{}", info_.noun, request_.id(),
                              principal_.is_admin() ? "" : ", or you may not view it"));
    }
    if (action == DocumentsRequest::GET) return DocumentDecision{.json = json_of(*found)};
    TRY(check_may_change(request_.id()));
    schema::DocumentCommand command;
    *command.mutable_document() = std::move(named);
    command.set_remove(true);
    command.set_expected_changed_us(found->changed_us());
    return DocumentDecision{.command = std::move(command),
                            .audit_detail = describe_document_change(nullptr, found)};
  }

 private:
  [[nodiscard]] bool only_checks() const {
    return request_.action() == DocumentsRequest::CHECK_ONLY;
  }
  [[nodiscard]] Result<void> require(Permission permission, std::string_view name = {}) const {
    return check_access(in_.users, in_.access, in_.caller, permission, name);
  }

  // check_access() would report a pattern as an invalid name.
  [[nodiscard]] Result<void> check_manages_pattern(std::string_view pattern) const {
    const User* const user = principal_.user();
    if (principal_.is_admin() || user->may(Permission::kManage, pattern)) return {};
    return fail(Errc::kPermissionDenied,
                fmt::format("user '{0}' may not manage all of '{1}'; an administrator can allow it "
                            "with: {2} --manage '{1}'",
                            user->name, pattern, user->grant_command()));
  }

  // For a document this depends only on its ID, so a refusal does not reveal whether it exists.
  [[nodiscard]] Result<void> check_may_change(std::string_view document) const {
    const auto [list, id] = kind_ == Document::MARKER
                                ? MarkedObject::of(document)
                                : MarkedObject{.list = info_.list, .id = document};
    if (list == "streams") return require(Permission::kManage, id);
    if (list == "policies") return check_manages_pattern(id);
    if (list == "users" || list == "roles") return require(Permission::kChangeUsers);
    std::string_view owner;
    if (list == "searches") {
      if (id.contains('/')) owner = id.substr(0, id.find('/'));
    } else if (list == "alerts" || list == "metrics") {
      const auto rule = in_.rules.rules.find(id);
      if (rule != in_.rules.rules.end()) owner = rule->second->owner();
      if (rule == in_.rules.rules.end() && only_checks()) return {};
    } else {
      return require(Permission::kAdmin);
    }
    if (principal_.acts_for(owner)) return {};
    return fail(Errc::kPermissionDenied,
                fmt::format("only its owner and administrators may change '{}'", id));
  }

  [[nodiscard]] bool may_view(const Document& document) const {
    if (principal_.is_admin() || kind_ == Document::SETTING) return true;
    if (kind_ == Document::MARKER) return check_may_change(document.name()).has_value();
    if (kind_ == Document::SEARCH) {
      return principal_.may_view({.owner = document.owner(),
                                  .streams = document.streams(),
                                  .viewers = document.viewers(),
                                  .is_private = document.is_private()});
    }
    const User& user = *principal_.user();
    if (kind_ == Document::POLICY)
      return has_permission_within(user, Permission::kAnyPermission, document.name());
    // Readers are excluded, because the pattern of a mask may be the secret that it hides.
    return std::ranges::any_of(document.streams(), [&user](const std::string& pattern) {
      return has_permission_within(user, Permission::kWrite, pattern);
    });
  }

  [[nodiscard]] std::string json_of(const Document& document) const {
    return document_json(document, in_.documents,
                         check_may_change(document_id(document)).has_value());
  }

  [[nodiscard]] Result<DocumentDecision> list() const {
    const std::string& stream = request_.stream();
    // An agent that got an empty list instead would send unmasked records once it may write.
    if (!stream.empty()) TRY(require(Permission::kWrite, stream));
    std::string page;
    auto at = stored_.upper_bound(request_.id());
    for (; at != stored_.end(); ++at) {
      const Document& document = *at->second;
      if ((!stream.empty() && !applies_to(document, stream)) || !may_view(document)) continue;
      if (page.size() >= kDocumentPageBytes) break;
      page += (page.empty() ? "" : ",") + json_of(document);
    }
    return DocumentDecision{.json = fmt::format(R"({{"{}":[{}]{}}})", info_.list, page,
                                                at == stored_.end() ? "" : R"(,"more":true)")};
  }

  // For a search whose request names no owner.
  [[nodiscard]] std::string implied_owner(const Document& search) const {
    // A search from before the first user has no owner, and an administrator can still replace it.
    if (principal_.user() == nullptr || (principal_.is_admin() && stored_.contains(search.name())))
      return {};
    return search.is_private() ? principal_.user()->name
                               : principal_.default_owner(search.streams());
  }

  // Keeps one user from taking all places of a kind, by the rule of net::Budget.
  [[nodiscard]] Result<void> check_share(const Document& added) const {
    if (principal_.is_admin()) return {};
    const auto of_owner = [&](const auto& each) { return each.second->owner() == added.owner(); };
    if (kind_ == Document::SEARCH &&
        std::ranges::count_if(stored_, of_owner) >= kSearchesPerOwnerMax) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("'{}' has reached the limit of {} searches; delete some",
                              added.owner(), kSearchesPerOwnerMax));
    }
    const std::size_t left = info_.count_max - stored_.size();
    if (stored_.size() < left) return {};
    const auto held = std::ranges::count_if(
        stored_, [this](const auto& each) { return check_may_change(each.first).has_value(); });
    if (std::cmp_less(held, left)) return {};
    return fail(Errc::kInvalidArgument,
                fmt::format("you and your roles have {} {}, and the cluster has room for only {} "
                            "more; delete some, or ask an administrator to add this one",
                            held, info_.list, left));
  }

  [[nodiscard]] Result<DocumentDecision> put(Document named) const {
    TRY_ASSIGN(document, read_document(std::move(named), request_.json(), in_.now));
    if (kind_ == Document::SEARCH && !document.has_owner())
      document.set_owner(implied_owner(document));
    const std::string id = document_id(document);
    TRY(check_may_change(id));
    const Document* const before = in_.documents.find(kind_, id);
    if (before != nullptr && request_.action() == DocumentsRequest::CREATE) {
      return fail(Errc::kAlreadyExists,
                  fmt::format("{} '{}' exists; change it, or choose another name", info_.noun, id));
    }
    TRY(check_document_fits(document, stored_));
    if (before == nullptr) TRY(check_share(document));
    if (kind_ == Document::SEARCH || kind_ == Document::INGEST_RULE) TRY(in_.check_query(document));
    // `logctl apply` checks everything before it creates the roles.
    if (only_checks()) return DocumentDecision{.json = json_of(document)};
    const Document& old = before != nullptr ? *before : Document::default_instance();
    TRY(check_viewers(document.viewers(), old.viewers(), in_.users));
    schema::DocumentCommand command;
    command.set_expected_changed_us(old.changed_us());
    *command.mutable_document() = document;
    return DocumentDecision{.command = std::move(command),
                            .audit_detail = describe_document_change(&document, before)};
  }

  const DocumentInputs& in_;
  const DocumentsRequest& request_;
  const Document::Kind kind_;
  const DocumentKindInfo& info_;
  const Documents& stored_;
  const Principal principal_;
};

}  // namespace

Result<DocumentDecision> decide_document_request(const DocumentInputs& inputs) {
  if (!Document::Kind_IsValid(inputs.request.kind()) ||
      !DocumentsRequest::Action_IsValid(inputs.request.action())) {
    return fail(Errc::kUnsupported, "this node does not support the request about documents");
  }
  return DocumentRequest(inputs).decide();
}

}  // namespace lignum::server
