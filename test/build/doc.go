// Package build tests the repository rather than the broker: that imports follow the order of the
// layers, that the right packages are linked, and that .ci/run selects and reports its sections
// correctly and retries nothing. The tests of .ci/run need the tag e2e.
package build
