"""One generated test for all features together. docs/develop/combinations.md describes it."""
