apiVersion: v2
name: lignum
description: A distributed log for application logs and events
type: application
# Both equal the version in the top-level CMakeLists.txt.
version: 1.2.0-dev
appVersion: "1.2.0-dev"
kubeVersion: ">=1.25.0-0"
