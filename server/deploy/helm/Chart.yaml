apiVersion: v2
name: lignum
description: A distributed log for application logs and events
type: application
# Both equal the version in the top-level CMakeLists.txt.
version: 1.1.0
appVersion: "1.1.0"
kubeVersion: ">=1.25.0-0"
