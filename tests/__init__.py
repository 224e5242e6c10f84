"""The Python tests and benchmarks. They are run from the repository root; see docs/testing.md."""
