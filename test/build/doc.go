// Package build tests the repository rather than the broker: that imports follow the order of the
// layers, and that .ci/run selects, retries and reports its sections correctly.
package build
