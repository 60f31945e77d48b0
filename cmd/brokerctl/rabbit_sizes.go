package main

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/admin/client/output"
)

func (a *app) messageSizeStats() *cobra.Command {
	return a.change("message_size_stats", "sizes of the messages published since the nodes started", "brokerctl message_size_stats",
		"Gathering message sizes from all nodes ...", nil, func(c *call, _ []string) error {
			counts, total, err := c.messageSizes()
			if err != nil {
				return err
			}
			columns := output.Columns[uint64]{
				{Name: "Message Size", Get: func(bound uint64) any {
					if bound == math.MaxUint64 {
						return "larger"
					}
					return fmt.Sprintf("up to %d B", bound)
				}},
				{Name: "Count", Get: func(bound uint64) any { return counts[bound] }},
				{Name: "Percentage", Get: func(bound uint64) any { return rounded(100 * float64(counts[bound]) / float64(max(total, 1))) }},
			}
			return list(c, columns, onePage(slices.Sorted(maps.Keys(counts))))
		})
}

// messageSizes adds up the histograms of all nodes.
func (c *call) messageSizes() (counts map[uint64]uint64, total uint64, _ error) {
	nodes, err := c.members()
	counts = map[uint64]uint64{}
	for _, n := range nodes {
		s, err := c.nodeStatus(n.GetId())
		if err != nil && n.GetAsked() {
			return nil, 0, err
		}
		if len(s.GetMessageSizes()) == 0 {
			c.warn("node %s is not counted: it does not answer, or runs an earlier release", n.GetName())
		}
		for bound, count := range s.GetMessageSizes() {
			counts[bound] += count
			total += count
		}
	}
	return counts, total, err
}
