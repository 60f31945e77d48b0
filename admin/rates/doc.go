// Package rates samples a node's counters, and derives rates, histories and trends from the samples.
package rates
