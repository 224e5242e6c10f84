// Which addresses a node may connect to. These tests open no socket, so they can name addresses
// outside this machine. tests/e2e/alerts/alerts_test.py tries the URLs of a local listener.

#include <gtest/gtest.h>

#include "server/process/outbound_http.h"
#include "storage/text/address_range.h"

namespace lignum::server::outbound_test {
namespace {

TEST(AddressRangeTest, ContainsItsAddressesInEitherForm) {
  const auto ranges = AddressRange::parse_list("10.1.0.0/16, fd00::/8,192.0.2.1-192.0.2.3");
  ASSERT_TRUE(ranges);
  ASSERT_EQ(ranges->size(), 3);
  for (const char* inside : {"10.1.0.0", "10.1.255.255", "::ffff:10.1.2.3", "::ffff:a01:203"}) {
    EXPECT_TRUE(ranges->at(0).contains(inside)) << inside;
  }
  for (const char* outside : {"10.0.255.255", "10.2.0.0", "::10.1.2.3", "a01::", "10.1", ""}) {
    EXPECT_FALSE(ranges->at(0).contains(outside)) << outside;
  }
  EXPECT_TRUE(ranges->at(1).contains("fdff::1"));
  EXPECT_FALSE(ranges->at(1).contains("253.0.0.1"));
  EXPECT_TRUE(ranges->at(2).contains("192.0.2.3"));
  EXPECT_FALSE(ranges->at(2).contains("192.0.2.4"));
}

TEST(AddressRangeTest, RejectsMalformedLists) {
  EXPECT_TRUE(AddressRange::parse_list("")->empty());
  for (const char* text :
       {"10.0.0.0/33", "10.0.0.0/", "localhost", "10.0.0.1,", "10.0.0.2-10.0.0.1"}) {
    EXPECT_FALSE(AddressRange::parse_list(text)) << text;
  }
}

TEST(OutboundPolicyTest, PermitsOnlyPublicAddressesByDefault) {
  const OutboundPolicy policy;
  for (const char* address : {"0.0.0.0",
                              "10.0.0.1",
                              "100.100.100.200",
                              "127.0.0.1",
                              "169.254.169.254",
                              "172.31.255.255",
                              "192.168.0.1",
                              "224.0.0.1",
                              "255.255.255.255",
                              "::",
                              "::1",
                              "::127.0.0.1",
                              "::ffff:127.0.0.1",
                              "64:ff9b::7f00:1",
                              "2001::1",
                              "2002:7f00:1::",
                              "fd00:ec2::254",
                              "fe80::1",
                              "ff02::1",
                              "",
                              "x"}) {
    EXPECT_FALSE(policy.permits(address)) << address;
  }
  for (const char* address :
       {"1.1.1.1", "172.32.0.0", "100.128.0.0", "::ffff:8.8.8.8", "2606:4700::1"}) {
    EXPECT_TRUE(policy.permits(address)) << address;
  }
}

TEST(OutboundPolicyTest, ForbidsMetadataAndPrivateAddressesInEitherForm) {
  const OutboundPolicy policy;
  for (const char* address : {"169.254.169.254", "::ffff:169.254.169.254", "::ffff:a9fe:a9fe",
                              "10.0.0.1", "::ffff:10.0.0.1", "::ffff:a00:1"}) {
    EXPECT_FALSE(policy.permits(address)) << address;
  }
}

TEST(OutboundPolicyTest, PermitsOnlyTheListedInternalNetworks) {
  const OutboundPolicy policy{.allowed = AddressRange::parse_list("10.0.0.0/24").value()};
  EXPECT_TRUE(policy.permits("10.0.0.9"));
  EXPECT_TRUE(policy.permits("::ffff:10.0.0.9"));
  EXPECT_TRUE(policy.permits("1.1.1.1"));
  EXPECT_FALSE(policy.permits("10.0.1.9"));
}

}  // namespace
}  // namespace lignum::server::outbound_test
