package raftfence

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strconv"

	"github.com/hashicorp/raft"
)

// A question is a vote request of term 0, which no candidate sends, with one of these words as its
// address. The answer has a report as JSON in its Peers field.
const (
	askReport   = "report"
	askVerified = "verified"
)

// report is what a member says about itself.
type report struct {
	Cause    Cause
	Term     uint64
	End      position // of its log
	Pledged  position
	Voters   []string
	Leads    bool
	Verified bool // only in answer to askVerified
}

// endOf returns the last entry of r, in its log or its snapshot.
func endOf(r *raft.Raft) position {
	stats := r.Stats()
	at := func(prefix string) position {
		term, _ := strconv.ParseUint(stats[prefix+"_term"], 10, 64) // Raft has just printed both
		index, _ := strconv.ParseUint(stats[prefix+"_index"], 10, 64)
		return position{term, index}
	}
	log, snapshot := at("last_log"), at("last_snapshot")
	if log.Index < snapshot.Index {
		return snapshot
	}
	return log
}

func (f *Fence) report(r *raft.Raft) report {
	s, end := f.state.Load(), endOf(r)
	own := report{Cause: s.Cause, Term: max(r.CurrentTerm(), s.Term, end.Term), End: end, Pledged: s.Pledged, Leads: r.State() == raft.Leader}
	for _, m := range r.GetConfiguration().Configuration().Servers {
		if m.Suffrage == raft.Voter {
			own.Voters = append(own.Voters, string(m.ID))
		}
	}
	return own
}

func (f *Fence) answer(question string) (any, error) {
	r := f.raft.Load()
	if r == nil {
		return nil, errors.New("this member is starting")
	}
	own := f.report(r)
	own.Verified = question == askVerified && !f.Raised() && f.opts.Verified != nil && f.opts.Verified()
	b, err := json.Marshal(own)
	return &raft.RequestVoteResponse{RPCHeader: header, Peers: b}, err
}

func askMember(t raft.Transport, node, question string) (r report, err error) {
	id, address := raft.ServerID(node), raft.ServerAddress(node)
	request := raft.RequestVoteRequest{RPCHeader: header}
	request.Addr = []byte(question)
	var answer raft.RequestVoteResponse
	if err := t.RequestVote(id, address, &request, &answer); err != nil {
		return r, err
	}
	if len(answer.Peers) > 0 {
		err = json.Unmarshal(answer.Peers, &r)
		return r, err
	}
	// A release without fences names its last index when it refuses entries. Its current term is
	// an upper bound for the term of that entry.
	var refusal raft.AppendEntriesResponse
	err = t.AppendEntries(id, address, &raft.AppendEntriesRequest{RPCHeader: header}, &refusal)
	return report{Term: refusal.Term, End: position{refusal.Term, refusal.LastLog}}, err
}

// Verified asks another member whether it has just read all its data and found no damage.
func (f *Fence) Verified(node string) bool {
	r, err := askMember(f.opts.Transport, node, askVerified)
	return err == nil && r.Verified
}

// HasCopy asks another member whether it is a voter with a log. It needs no running Raft on this node.
func HasCopy(t raft.Transport, node string) bool {
	r, err := askMember(t, node, askReport)
	return err == nil && r.End.Index > 1 && slices.Contains(r.Voters, node) // a founder writes entry 1 itself
}

// RaisedAt asks a member whether its fence is raised. It is false for one that does not answer.
func (f *Fence) RaisedAt(node string) bool {
	if node == f.opts.Node {
		return f.Raised()
	}
	r, err := askMember(f.opts.Transport, node, askReport)
	return err == nil && (&record{Cause: r.Cause, Pledged: r.Pledged}).raised()
}

// survey returns the reports of this member, of peers, and of all voters that any of them names.
func (f *Fence) survey(r *raft.Raft, peers []string, stop <-chan struct{}) map[string]report {
	type answer struct {
		node   string
		report report
		err    error
	}
	reports := map[string]report{f.opts.Node: f.report(r)}
	asked, answers := []string{f.opts.Node}, make(chan answer)
	ask := func(nodes []string) {
		for _, node := range nodes {
			// A machine without power would hold up each survey until the dial times out.
			if slices.Contains(asked, node) || f.opts.Absent(node) {
				continue
			}
			asked = append(asked, node)
			go func() {
				got, err := askMember(f.opts.Transport, node, askReport)
				select {
				case answers <- answer{node, got, err}:
				case <-stop:
				}
			}()
		}
	}
	ask(peers)
	ask(reports[f.opts.Node].Voters)
	for done := 1; done < len(asked); done++ {
		select {
		case a := <-answers:
			if a.err == nil {
				reports[a.node] = a.report
				ask(a.report.Voters)
			}
		case <-stop:
			return reports
		}
	}
	return reports
}

// bounds returns the greatest term in the reports, and their floorOf. The error is nil if they cover
// all that self can have promised, which is so in two cases:
//
//   - The leader of the latest term and a majority of its voters have answered, all intact. No
//     later leader can exist, and this one has every entry that it counts an acknowledgement for.
//   - Everyone has answered, and fewer than a majority have lost data. Each committed entry then
//     has a copy in one of the logs, and so in the most up-to-date one.
func bounds(self string, peers []string, reports map[string]report) (term uint64, floor position, err error) {
	for _, r := range reports {
		term = max(term, r.Term)
	}
	floor = floorOf(self, reports)
	majority := func(voters []string, c Cause) bool {
		n := 0
		for _, v := range voters {
			if r, ok := reports[v]; ok && r.Cause == c {
				n++
			}
		}
		return n > len(voters)/2
	}
	for _, r := range reports {
		if r.Leads && r.Term == term && majority(r.Voters, 0) {
			return term, floor, nil
		}
	}
	voters := latestVoters(self, reports)
	for _, node := range slices.Concat(voters, peers) {
		if _, ok := reports[node]; !ok {
			return term, floor, ErrSurveying
		}
	}
	if len(voters) == 0 { // no log names them
		for node := range reports {
			voters = append(voters, node)
		}
	}
	if majority(voters, Lost) {
		return term, floor, ErrMajorityLost
	}
	return term, floor, nil
}

// floorOf returns the end of the most up-to-date log that may have a committed entry.
//
// A member without a vote can be ahead of all others, with entries that a leader has sent and not
// stored. It cannot stand for election, so nobody could ever catch up with it. Its log is left out if
// a majority of the voters show no loss: one of those has each committed entry, even if the next
// configuration has committed it.
func floorOf(self string, reports map[string]report) (floor position) {
	eligible := maps.Clone(reports)
	maps.DeleteFunc(eligible, func(node string, r report) bool { return len(r.Voters) > 0 && !slices.Contains(r.Voters, node) })
	voters, intact := latestVoters(self, eligible), 0
	for _, node := range voters {
		if r, ok := eligible[node]; ok && r.Cause <= Unsure && r.Pledged == (position{}) {
			intact++
		}
	}
	if intact > len(voters)/2 {
		reports = eligible
	}
	for _, r := range reports {
		floor = later(floor, later(r.End, r.Pledged))
	}
	return floor
}

// latestVoters returns the voters according to the most up-to-date log that names any.
func latestVoters(self string, reports map[string]report) []string {
	best := reports[self]
	for _, r := range reports {
		if len(r.Voters) > 0 && (best.End.before(r.End) || len(best.Voters) == 0) {
			best = r
		}
	}
	return best.Voters
}
