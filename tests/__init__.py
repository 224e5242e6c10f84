"""The Python tests and benchmarks, run from the repository root (docs/internals/testing.md)."""
