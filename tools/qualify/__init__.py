"""`./run test --release`: the tests that qualify a commit as a release."""
