// Serves the requests about stream policies, saved searches, ingest rules and markers. A request
// waits until this node's metadata is current, is decided in the search pool
// (document_requests.h), and then commits its command, if it has one.

#include <expected>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "net/ingest/ingest_rules.h"
#include "net/proto/commands.pb.h"
#include "net/proto/documents.pb.h"
#include "net/routing/stream_route.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/audit/audit_log.h"  // IWYU pragma: keep
#include "server/base/env.h"
#include "server/group/host/hosted_group.h"
#include "server/group/meta/meta_group.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/replica/housekeeper.h"
#include "server/service/authorization.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/document_json.h"
#include "server/service/document_requests.h"
#include "server/service/quota.h"
#include "server/service/request_handlers.h"
#include "server/state/meta/document_table.h"
#include "server/state/meta/meta_state.h"
#include "storage/format/feature_level.h"
#include "storage/query/pipeline/pipeline.h"

namespace lignum::server {

namespace {

// Compiling regular expressions costs as much here as in a search, so it has the same budgets.
Result<void> check_document_query(const ServiceContext& context, const std::string& account,
                                  const schema::Document& document) {
  TRY_ASSIGN(memory, context.budgets.memory.try_acquire(
                         {.name = account, .direction = net::Account::Direction::kSearch}, 0));
  TRY(memory.grow(query::Pipeline::memory_bound(document.query())));
  if (document.kind() == schema::Document::INGEST_RULE)
    return ingest::check_ingest_rule(document.query(), document.drop());
  // Every user can get here, and a pattern can take seconds to compile. The slot keeps one user
  // from occupying all search threads. A thread must not wait for it, so the client retries
  // instead.
  TRY_ASSIGN(slot, context.budgets.searches.try_acquire({.name = account}, 1));
  const auto parsed = query::Pipeline::parse(document.query());
  if (parsed) return {};
  return fail(Errc::kInvalidArgument, "query: " + parsed.error().message());
}

// Runs in the search pool.
Result<DocumentDecision> decide_documents(const ServiceContext& context, const Call& call) {
  const Router& router = context.router;
  if (router.now().monotonic >= call.deadline)
    return fail(Errc::kOverloaded, "the request waited for a search thread until its deadline");
  const wire::DocumentsRequest& request = call.request.documents();
  if (request.action() != wire::DocumentsRequest::LIST &&
      request.action() != wire::DocumentsRequest::GET) {
    TRY(context.metadata.require_feature_level(
        kDocumentsLevel, "storing policies, searches, ingest rules, sets and settings"));
  }
  const std::string account = search_account(context, call);
  // An agent cannot send records without the rules of its stream, and listing those is cheap.
  const bool is_for_agent = request.action() == wire::DocumentsRequest::LIST &&
                            request.kind() == wire::DocumentsRequest::INGEST_RULE &&
                            !request.stream().empty();
  if (!is_for_agent && charge_search_cpu(context, account, Duration::zero()) > Duration::zero())
    return fail(Errc::kOverloaded, "this user has used up its --search-cpu on this node");
  const Duration cpu_before = context.thread_cpu_time();
  auto decision =
      decide_document_request({.request = request,
                               .caller = call.caller,
                               .access = context.access,
                               .users = *context.metadata.users(),
                               .rules = *context.metadata.rules(),
                               .documents = *context.metadata.documents(),
                               .now = router.now().wall,
                               .check_query = [&](const schema::Document& document) {
                                 return check_document_query(context, account, document);
                               }});
  charge_search_cpu(context, account, context.thread_cpu_time() - cpu_before);
  if (decision && call.memory) TRY(call.memory->grow(decision->json.size()));
  return decision;
}

ServiceReply documents_reply(std::string_view text) {
  ServiceReply reply;
  reply.response.mutable_documents();
  reply.payload.push_back(Payload::copy_of(std::as_bytes(std::span(text))));
  return reply;
}

void commit_document(const ServiceContext& context, const Call& call,
                     const schema::DocumentCommand& change, Respond respond) {
  const Router& router = context.router;
  const net::StreamSettings policy = net::settings_of(change.document().settings());
  auto permitted = check_may_tier(router, context.access, call.caller, policy);
  if (permitted) permitted = check_setting_levels(router, policy);
  if (!permitted) return respond(failure(permitted.error()));
  schema::MetaCommand command;
  *command.mutable_documents() = change;
  const schema::Document::Kind kind = change.document().kind();
  // A drop rule is the remedy for a flood that has filled the disk, and only administrators can
  // store one. The same holds for a setting. Other users must not take the space that is reserved
  // for deleting a stream.
  const bool is_remedy = kind == schema::Document::INGEST_RULE || kind == schema::Document::SETTING;
  const EntryUse use = is_remedy ? EntryUse::kFreesSpace : EntryUse::kTakesSpace;
  Reply<Done> done = [&router, kind, id = document_id(change.document()),
                      respond =
                          std::move(respond)](const std::expected<Done, Refusal>& outcome) mutable {
    if (!outcome) return respond(failure(outcome.error()));
    const auto documents = router.metadata().documents();
    const schema::Document* const stored = documents->find(kind, id);
    respond(documents_reply(stored == nullptr ? "{}" : document_json(*stored, *documents, true)));
  };
  const bool tiers = policy.local_retention_ms >= 0;
  router.on_meta(call.audit, [payload = payload_of(command), deadline = call.deadline, use, tiers,
                              done = std::move(done)](MetaGroup& meta) mutable {
    const auto allowed = tiers ? meta.check_can_tier() : Result<void>();
    if (!allowed) return done(refuse(allowed.error()));
    meta.execute(std::move(payload), deadline, std::move(done), use);
  });
}

// Runs on the reactor of the metadata group.
void serve_current_documents(const ServiceContext& context, const std::shared_ptr<const Call>& call,
                             Respond respond) {
  context.router.hosted_group(kMetaGroup)
      ->env()
      .run<Result<DocumentDecision>>(
          Pool::kSearch, [&context, call] { return decide_documents(context, *call); },
          [&context, call,
           respond = std::move(respond)](const Result<Result<DocumentDecision>>& ran) mutable {
            if (!ran || !*ran) return respond(failure(ran ? ran->error() : ran.error()));
            const DocumentDecision& decision = **ran;
            if (!decision.command) return respond(documents_reply(decision.json));
            if (call->audit) context.audit->set_detail(*call->audit, decision.audit_detail);
            commit_document(context, *call, *decision.command, std::move(respond));
          },
          call->account.name);
}

}  // namespace

void serve_documents(const ServiceContext& context, Call call, Respond respond) {
  // Reads wait too. An agent that starts after a mask was stored must get it from every node.
  const auto held = std::make_shared<const Call>(std::move(call));
  context.router.when_current(held->deadline, [&context, held, respond = std::move(respond)](
                                                  const Result<void>& current) mutable {
    if (!current) return respond(failure(current.error()));
    serve_current_documents(context, held, std::move(respond));
  });
}

}  // namespace lignum::server
