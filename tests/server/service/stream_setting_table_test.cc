// Follows each row of the table of stream settings from a front end to the state and back, so that
// a conversion that omits a new setting is noticed.

#include "net/routing/stream_setting_table.h"

#include <gtest/gtest.h>

#include "net/client/proto_convert.h"
#include "net/proto/client.pb.h"
#include "net/routing/stream_route.h"
#include "server/state/meta/stream_config.h"
#include "storage/format/feature_level.h"

namespace lignum::server::stream_setting_table_test {
namespace {

TEST(StreamSettingTable, EachSettingReachesTheStateAndIsReported) {
  for (const net::StreamSettingDef& def : net::kStreamSettings) {
    SCOPED_TRACE(def.name);
    net::StreamSettings given;
    given.*def.member = def.parse(def.print(1)).value();
    const wire::Request request = net::change_stream_request("app", net::stream_changes(given));
    EXPECT_EQ(stored_feature_level(request.min_feature_level()), def.level);
    // Only three settings are older than feature levels.
    EXPECT_EQ(def.level == kFirstFeatureLevel,
              def.name == "retention" || def.name == "retention_bytes" || def.name == "evict");

    const auto changed = update_stream({.name = "app"}, net::settings_of(request.change_stream()));
    wire::StreamInfo info;
    net::encode_current_settings(changed.value(), info);
    net::StreamRoute decoded;
    net::decode_current_settings(info, decoded);
    EXPECT_EQ(def.current(decoded), 1);
    EXPECT_EQ(net::current_settings(net::description_of(info)).*def.member, 1);
  }
}

}  // namespace
}  // namespace lignum::server::stream_setting_table_test
