// Tests how `logctl follow` maps the path of a file to the name of a stream.

#include "cli/agent/kubernetes_namespace.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <string_view>

#include "storage/text/stream_template.h"

namespace lignum::cli::kubernetes_namespace_test {
namespace {

std::string template_error(std::string_view stream) {
  const auto checked = check_stream_template(stream, {kNamespacePlaceholder});
  return checked ? std::string() : checked.error().message();
}

TEST(StreamTemplate, ReplacesEveryPlaceholder) {
  EXPECT_FALSE(is_stream_template("app"));
  EXPECT_TRUE(is_stream_template("k8s-{namespace}"));
  EXPECT_EQ(template_error("k8s-{namespace}"), "");
  EXPECT_EQ(stream_of_namespace("k8s-{namespace}", "shop"), "k8s-shop");
  EXPECT_EQ(stream_of_namespace("{namespace}.{namespace}_log", "a"), "a.a_log");
}

TEST(StreamTemplate, RejectsUnknownPlaceholders) {
  for (const char* stream : {"k8s-{pod}", "{namespace}-{pod}", "{Namespace}", "k8s-{namespace",
                             "namespace}", "{}", "{{namespace}}"}) {
    EXPECT_TRUE(is_stream_template(stream)) << stream;
    EXPECT_THAT(template_error(stream), testing::HasSubstr("only {namespace} is supported"))
        << stream;
  }
}

TEST(StreamTemplate, RejectsTemplatesThatGiveInvalidNames) {
  EXPECT_THAT(template_error("k8s {namespace}"), testing::HasSubstr("invalid stream name"));
  EXPECT_THAT(template_error("-{namespace}"), testing::HasSubstr("invalid stream name"));
  EXPECT_EQ(template_error(std::string(186, 'x') + "{namespace}"), "");
  EXPECT_THAT(template_error(std::string(187, 'x') + "{namespace}"),
              testing::HasSubstr("too long"));
}

TEST(StreamTemplate, FindsNamespaceInBothLayouts) {
  EXPECT_EQ(namespace_of("/var/log/pods/kube-system_dns-1_0a1b/coredns/0.log"), "kube-system");
  EXPECT_EQ(namespace_of("/var/log/pods/shop_web_0a1b/app/2.log.20261123-101500"), "shop");
  EXPECT_EQ(namespace_of("/var/log/containers/web_shop_app-" + std::string(64, 'a') + ".log"),
            "shop");
}

TEST(StreamTemplate, OtherPathsHaveUnknownNamespace) {
  EXPECT_EQ(namespace_of("/var/log/syslog"), "unknown");
  EXPECT_EQ(namespace_of("/var/log/pods/other/app/0.log"), "unknown");
  // Kubernetes allows none of these names.
  for (const std::string& name :
       {std::string(".."), std::string("a b"), std::string("-a"), std::string(64, 'a')}) {
    EXPECT_EQ(namespace_of("/var/log/pods/" + name + "_web_0a1b/app/0.log"), "unknown") << name;
  }
}

}  // namespace
}  // namespace lignum::cli::kubernetes_namespace_test
