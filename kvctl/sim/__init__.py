"""The deterministic cluster simulator, used by the lab and the tests."""
