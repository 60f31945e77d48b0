// Package release holds the version of brokerd, so that a build needs no tag to know it.
package release

// Version is the release that this source is, or with the suffix -dev the release that it leads to.
// deploy/package/release.sh reads this line. A test compares it with the changelog and the chart.
const Version = "0.8.0-dev"
