#include "server/replica/repair/repair_source.h"

#include <algorithm>
#include <functional>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

#include "net/peer/repair_messages.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/output.h"
#include "server/base/env.h"
#include "storage/log/log.h"
#include "storage/log/log_position.h"
#include "storage/node/snapshot_file.h"
#include "storage/node/snapshot_file_transfer.h"

namespace lignum::server {

namespace {

using Answer = net::RepairReply::Answer;
using Source = std::shared_ptr<const storage::ImageSource>;

struct ImagePiece {
  Source source;
  net::RepairImage reply;
};

Result<Source> open_image(const RepairAnswers::Parts& parts, Index least) {
  TRY_ASSIGN(names, storage::list_images(parts.images));
  // Its name tells, before all of it is verified.
  if (names.empty() || names.front() < storage::image_name(least)) return Source();
  TRY_ASSIGN(source, storage::ImageSource::open_newest(
                         parts.images, parts.incarnation, [] {},
                         [](std::string_view, std::string_view) { return Result<void>(); }));
  if (source && source->info().applied.index < least) source.reset();
  return Source(std::move(source));
}

// Runs on the pool. `held` is the open image.
Result<void> read_image(const RepairAnswers::Parts& parts, const net::RepairImageRequest& request,
                        const Source& held, ImagePiece& out) {
  out.source = held;
  const bool of_use = held && held->info().applied.index >= request.least;
  // Whoever begins, perhaps anew, is given one that is whole now.
  const bool begun = of_use && request.image == held->info().applied;
  if (!begun) {
    TRY_ASSIGN(source, open_image(parts, request.least));
    out.source = std::move(source);
  }
  if (!out.source) return {};
  net::RepairImage& reply = out.reply;
  reply.image = out.source->info().applied;
  reply.image_bytes = out.source->bytes();
  // Of another image than was begun, the beginning.
  const bool goes_on = request.image == reply.image;
  reply.from_byte = goes_on ? std::min(request.from_byte, reply.image_bytes) : 0;
  TRY_ASSIGN(bytes, out.source->read(reply.from_byte, parts.piece_bytes));
  reply.bytes = Payload(std::move(bytes));
  return {};
}

}  // namespace

RepairAnswers::RepairAnswers(Parts parts) : parts_(std::move(parts)) {}

template <class Reply>
void RepairAnswers::send(Reply reply) {
  parts_.ports.send(
      {.group = parts_.group, .incarnation = parts_.incarnation, .body = std::move(reply)});
}

void RepairAnswers::on_request(const net::RepairRequest& request) {
  // The one before it is answered first; it is asked again.
  if (busy_.contains(request.from)) return;
  net::RepairReply reply{.from = request.to,
                         .to = request.from,
                         .number = request.number,
                         .recovery = parts_.core.recovery(),
                         .answer = Answer::kNothing,
                         .after = request.after};
  if (request.last) return answer(request, std::move(reply));
  if (parts_.core.role() != raft::Role::kLeader) return send(std::move(reply));
  busy_.insert(request.from);
  parts_.confirm([this, alive = lifetime_.flag(), reply](const Result<void>& confirmed) {
    if (!*alive) return;
    busy_.erase(reply.to);
    if (confirmed) answer_end(reply);
  });
}

void RepairAnswers::answer(const net::RepairRequest& request, net::RepairReply reply) {
  const Index to = std::min(request.last.value_or(Index()), parts_.log.durable());
  if (request.after.id.index >= to) return send(std::move(reply));
  auto kept = parts_.log.read_kept(request.after.id.index, to, parts_.piece_bytes);
  // Where the range ends inside of a hole nothing of it is kept, and the hole is the answer.
  auto hole = parts_.log.read_kept(request.after.id.index, parts_.log.durable(), 1);
  read(std::move(reply),
       [kept = std::move(kept),
        hole = std::move(hole)](net::RepairReply& out) mutable -> Result<void> {
         TRY_ASSIGN(items, kept());
         if (items.empty()) {
           TRY_ASSIGN(wider, hole());
           items = std::move(wider);
         }
         out.items = std::move(items);
         return {};
       });
}

void RepairAnswers::answer_end(net::RepairReply reply) {
  const Index after = reply.after.id.index;
  if (parts_.core.role() != raft::Role::kLeader) return send(std::move(reply));
  reply.end = parts_.core.last().index;
  if (after >= reply.end) {
    reply.answer = Answer::kEnd;
    return send(std::move(reply));
  }
  // Behind a hole it cannot be told whether the logs part there.
  const Index first = parts_.log.first_index();
  if (after.next() < first) {
    reply.answer = Answer::kCleaned;
    reply.end = Index(first.value() - 1);
    return send(std::move(reply));
  }
  const Index to = parts_.log.durable();
  if (after >= to) return send(std::move(reply));
  auto search = parts_.log.find_mark({reply.after});
  auto kept = parts_.log.read_kept(after, to, parts_.piece_bytes);
  read(std::move(reply),
       [search = std::move(search),
        kept = std::move(kept)](net::RepairReply& out) mutable -> Result<void> {
         TRY_ASSIGN(found, search());
         if (!found) {
           out.answer = Answer::kEnd;
           return {};
         }
         TRY_ASSIGN(items, kept());
         out.items = std::move(items);
         return {};
       });
}

void RepairAnswers::read(net::RepairReply reply,
                         std::move_only_function<Result<void>(net::RepairReply&)> fill) {
  busy_.insert(reply.to);
  auto out = std::make_shared<net::RepairReply>(std::move(reply));
  auto outcome = std::make_shared<Result<void>>();
  parts_.ports.run(
      Pool::kRead,
      [out, outcome, fill = std::move(fill)]() mutable -> Result<void> {
        *outcome = fill(*out);
        return {};
      },
      [this, alive = lifetime_.flag(), out, outcome](const Result<void>& ran) {
        if (!*alive) return;
        busy_.erase(out->to);
        if (ran && !*outcome && outcome->error().code() == Errc::kCorrupt) {
          parts_.damaged(outcome->error());
        }
        // That it cannot be read now says nothing of whether it is here.
        if (!ran || !*outcome) return;
        if (!out->items.empty()) out->answer = Answer::kItems;
        send(std::move(*out));
      });
}

void RepairAnswers::on_request(const net::RepairImageRequest& request) {
  if (parts_.core.left_behind()) return;
  // It is asked for again.
  if (reads_image_) return;
  reads_image_ = true;
  idle_ticks_ = 0;
  auto piece = std::make_shared<ImagePiece>();
  piece->reply = {.from = request.to,
                  .to = request.from,
                  .number = request.number,
                  .recovery = parts_.core.recovery()};
  // In line with the writing of images, which removes old ones.
  parts_.ports.run(
      Pool::kBackground,
      [this, request, piece, held = image_] { return read_image(parts_, request, held, *piece); },
      [this, alive = lifetime_.flag(), piece, least = request.least](const Result<void>& outcome) {
        if (!*alive) return;
        reads_image_ = false;
        // What could not be read now may be readable later.
        if (!outcome) return;
        image_ = piece->source;
        if (!image_) parts_.need_image(least);
        send(std::move(piece->reply));
      });
}

void RepairAnswers::tick() {
  if (image_ && !reads_image_ && ++idle_ticks_ > kIdleTicks) image_.reset();
}

}  // namespace lignum::server
