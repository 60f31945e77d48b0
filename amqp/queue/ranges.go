package queue

import (
	"cmp"
	"slices"
)

// rangeHeap is a min-heap of disjoint ranges of requeued offsets. Records that expire or are
// claimed stay in it, because a search would be slow. The runner skips them when it pops their
// range.
type rangeHeap []Range

func (h rangeHeap) empty() bool { return len(h) == 0 }

func (h *rangeHeap) push(r Range) {
	s := append(*h, r)
	for i := len(s) - 1; i > 0; {
		up := (i - 1) / 2
		if s[up].First <= s[i].First {
			break
		}
		s[up], s[i] = s[i], s[up]
		i = up
	}
	*h = s
}

func (h *rangeHeap) pop() Range {
	s := *h
	top := s[0]
	n := len(s) - 1
	s[0] = s[n]
	s = s[:n]
	for i := 0; ; {
		c := 2*i + 1
		if c >= n {
			break
		}
		if c+1 < n && s[c+1].First < s[c].First {
			c++
		}
		if s[i].First <= s[c].First {
			break
		}
		s[i], s[c] = s[c], s[i]
		i = c
	}
	if n == 0 {
		s = nil
	}
	*h = s
	return top
}

// popRun pops the lowest range and merges adjacent ones into it until it is longer than limit.
func (h *rangeHeap) popRun(limit int) Range {
	r := h.pop()
	for !h.empty() && (*h)[0].First == r.Last+1 && r.Last-r.First < uint64(limit) {
		r.Last = h.pop().Last
	}
	return r
}

// appendRange appends r to list, or extends the last range if r continues it.
func appendRange(list []Range, r Range) []Range {
	if n := len(list); n > 0 && list[n-1].Last+1 == r.First {
		list[n-1].Last = r.Last
		return list
	}
	return append(list, r)
}

// subtract returns the offsets of list that are not in out. Neither needs to be sorted.
func subtract(list, out []Range) (rest []Range) {
	if len(list) == 0 || len(out) == 0 {
		return list
	}
	list = slices.SortedFunc(slices.Values(list), byFirst)
	out = slices.SortedFunc(slices.Values(out), byFirst)
	for _, r := range list {
		for len(out) > 0 && out[0].Last < r.First {
			out = out[1:]
		}
		for i := 0; i < len(out) && out[i].First <= r.Last && r.First <= r.Last; i++ {
			if out[i].First > r.First {
				rest = append(rest, Range{r.First, out[i].First - 1})
			}
			r.First = out[i].Last + 1
		}
		if r.First <= r.Last {
			rest = append(rest, r)
		}
	}
	return rest
}

func byFirst(a, b Range) int { return cmp.Compare(a.First, b.First) }

// inRanges reports whether n is in list, which must be ascending.
func inRanges(list []Range, n uint64) bool {
	i, _ := slices.BinarySearchFunc(list, n, func(r Range, n uint64) int { return cmp.Compare(r.Last, n) })
	return i < len(list) && list[i].First <= n
}
