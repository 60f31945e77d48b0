package config

import (
	"strconv"
	"strings"
)

// BlockPublishers is the memory.limit that blocks publishers from the start. A plain 0 is refused
// there, because it could be meant as no limit.
const BlockPublishers = "0%"

// Watermark returns the bytes in use above which publishers are blocked.
func (m Memory) Watermark() int64 {
	if m.blocking {
		return 0
	}
	return m.Limit
}

// lowerWatermark sets a memory.limit below the range of its kind: 0, or less than 1%. It reports
// whether s is one. Below minMemory the limit blocks publishers and leaves Memory.Limit alone,
// because consumers and the Go runtime still need their memory.
func (c *Config) lowerWatermark(s string) bool {
	number, relative := strings.CutSuffix(s, "%")
	share, err := strconv.ParseFloat(number, 64)
	c.Memory.blocking = false
	if err != nil || !(share == 0 || relative && share > 0 && share < 1) {
		return false
	}
	total, err := TotalMemory()
	if err != nil && share > 0 {
		return false
	}
	if limit := int64(float64(total) * share / 100); limit >= minMemory {
		c.Memory.Limit = limit
	} else {
		c.Memory.blocking = true
	}
	c.memoryLimit = s
	return true
}
