package contract

import (
	"fmt"
	"slices"
)

// A Step is a kind of event on a node.
type Step struct{ Event, Node string }

// A Gap is a time for which a node, or else the cluster, admits that it has lost steps.
type Gap struct {
	Span
	Node string
}

// A Story is the broker's own record of a message.
type Story struct {
	ID    string
	Steps []Step
	Gaps  []Gap
}

// CheckStory adds the violations of the story of a message of q to the history.
func (h *History) CheckStory(q *Queue, s Story) {
	h.Lock()
	defer h.Unlock()
	c := newChecker(h, q)
	c.checkStory(s.ID, s)
	c.conclude()
}

// checkStory requires that the history has each step that surely took place outside its gaps, and no
// publish, ack or rejection that no client has made.
func (c *checker) checkStory(id string, story Story) {
	told, least, most := map[Step]int{}, map[Step]int{}, map[Step]int{}
	excusable := map[Step]int{}
	for _, e := range story.Steps {
		told[e]++
	}
	saw := func(s Step, when Span, owed, excused bool) {
		most[s]++
		switch {
		case !owed:
		case excused || c.inGap(story, s.Node, when):
			excusable[s]++
		default:
			least[s]++
		}
	}
	direct := !c.Linked && !c.Entry
	for _, p := range c.sent[id] {
		saw(Step{"published", p.By.Node}, p.Span, direct && p.Outcome == Confirmed, false)
	}
	for _, d := range c.got[id] {
		saw(Step{"delivered", d.By.Node}, Span{d.From - lateTime, d.From}, true, false)
		settled := d.Outcome != Open && d.By.To > d.To+lateTime && !d.By.AutoAck
		unheard := c.takenBack(d, Never) || c.Disturbed(Span{d.From, d.To + lateTime})
		saw(Step{string(d.Outcome), d.By.Node}, Span{d.From - lateTime, d.To + lateTime}, settled, unheard)
	}
	for s, n := range excusable {
		c.counts.add("history", Count{Cases: n, Excused: n, Needed: min(n, max(0, least[s]+n-told[s]))})
	}
	for s, n := range least {
		c.judge("history", told[s] >= n, false, fmt.Sprintf("%v is missing from %v", s, story), id)
	}
	for s, n := range told {
		if n > most[s] && (s.Event == string(Acked) || s.Event == string(Rejected) || s.Event == "published" && direct || c.sent[id] == nil) {
			c.report("history", fmt.Sprintf("%v is invented in %v", s, story), id)
		}
	}
	if len(story.Gaps) > 0 && !c.Disturbed(Span{0, Never}) {
		c.report("history", fmt.Sprint("there are gaps without a fault: ", story.Gaps))
	}
}

func (c *checker) inGap(story Story, node string, when Span) bool {
	return slices.ContainsFunc(story.Gaps, func(g Gap) bool {
		return (g.Node == "" || g.Node == node) && when.Overlaps(g.Span)
	})
}
