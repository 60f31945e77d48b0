package config

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// minMemory is the least memory.limit in bytes. A percentage that comes to less is raised to it.
const minMemory = 64 * mib

// TotalMemory returns the bytes of memory of the machine, or the cgroup limit if that is lower.
func TotalMemory() (int64, error) {
	limit, err := memlimit.FromCgroup()
	if err != nil {
		limit = 0
	}
	return memoryWithin(limit)
}

// CurrentMemory is TotalMemory for a running node. It fails if the cgroup cannot be read, so that a
// passing lack of file descriptors does not lift the limit. With heedHigh, memory.high is a limit too.
func CurrentMemory(heedHigh bool) (int64, error) {
	limit, err := memlimit.FromCgroup()
	unlimited := errors.Is(err, memlimit.ErrNoLimit) || errors.Is(err, memlimit.ErrNoCgroup) ||
		errors.Is(err, memlimit.ErrCgroupsNotSupported)
	if err != nil && !unlimited {
		return 0, err
	}
	if !heedHigh {
		return memoryWithin(limit)
	}
	high, err := throttlingLimit(os.DirFS("/"))
	if err != nil {
		return 0, err
	}
	return memoryWithin(limit, high)
}

// memoryWithin returns the memory of the machine, or the lowest of the limits that are not 0.
func memoryWithin(limits ...uint64) (int64, error) {
	total, err := memlimit.FromSystem()
	for _, limit := range limits {
		if limit > 0 && (err != nil || limit < total) {
			total, err = limit, nil
		}
	}
	if err != nil {
		return 0, fmt.Errorf("memory of this machine: %w", err)
	}
	if total == 0 || int64(total) <= 0 {
		return 0, errors.New("memory of this machine is not known")
	}
	return int64(total), nil
}

func (m Memory) total() (int64, error) {
	if m.Total > 0 {
		return m.Total, nil
	}
	return TotalMemory()
}

// Resized returns c for a machine or container that now has total bytes of memory. Only a
// memory.limit in percent follows, and only without memory.total.
func (c *Config) Resized(total int64) *Config {
	m := c.Memory
	if m.Total > 0 || m.percent == 0 || m.basis == total {
		return c
	}
	resized := *c
	resized.Memory.Limit = max(int64(float64(total/100)*m.percent), minMemory)
	resized.Memory.basis = total
	return &resized
}

// resolveMemory converts "60%" or a size to bytes. It calls total only for a percentage.
func resolveMemory(s string, total func() (int64, error)) (int64, error) {
	percent, ok := strings.CutSuffix(s, "%")
	if !ok {
		n, err := parseSize(s)
		if err == nil && n < minMemory {
			err = errOutOfRange
		}
		return n, err
	}
	p, err := strconv.ParseUint(percent, 10, 64)
	if errors.Is(err, strconv.ErrSyntax) {
		return 0, errors.New("not a whole number of percent")
	}
	if err != nil || p < 1 || p > 100 {
		return 0, errOutOfRange
	}
	n, err := total()
	if err != nil {
		return 0, fmt.Errorf("cannot be resolved, write a size instead (%w)", err)
	}
	// Divide first: n may be near the top of the range. The few bytes lost do not matter.
	return max(n/100*int64(p), minMemory), nil
}

func memory() kind {
	return kind{
		typ:     "memory",
		allowed: "1% to 100%, or a size of at least " + formatSize(minMemory),
		parse: single(func(c *Config, s string) error {
			total, unknown := c.Memory.total()
			n, err := resolveMemory(s, func() (int64, error) { return total, unknown })
			if err != nil {
				return notMemory(s, err)
			}
			c.Memory.Limit, c.memoryLimit = n, s
			c.Memory.percent, c.Memory.basis = 0, 0
			if number, relative := strings.CutSuffix(s, "%"); relative {
				c.Memory.percent, _ = strconv.ParseFloat(number, 64) // resolveMemory has checked it
				c.Memory.basis = total
			}
			return nil
		}),
		format: func(c *Config) value { return scalar(c.memoryLimit) },
	}
}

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

// Ceiling returns the bytes in use above which a memory alarm also blocks publishers of the stream
// protocol. It is a tenth above the limit, but at most halfway to all the memory there is.
func (m Memory) Ceiling() int64 {
	margin := m.Limit / 10
	total, err := m.basis, error(nil)
	if total == 0 {
		total, err = m.total()
	}
	if err == nil {
		margin = min(margin, max(0, total-m.Limit)/2)
	}
	return m.Limit + margin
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
	total, err := c.Memory.total()
	if err != nil && share > 0 {
		return false
	}
	if limit := int64(float64(total) * share / 100); limit >= minMemory {
		c.Memory.Limit, c.Memory.percent, c.Memory.basis = limit, share, total
	} else {
		c.Memory.blocking = true
	}
	c.memoryLimit = s
	return true
}
