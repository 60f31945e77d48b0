package leadership

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// survey is what the nodes report of the queues and groups that they lead, by id. It lacks those of
// nodes that do not answer.
type survey struct {
	queues map[uint64]*peerv1.QueueUse
	groups map[uint64]*peerv1.GroupVoters
	load   map[uint64]int // messages a second; set by measure
}

// settled reports whether a group has a leader, and exactly the voters that def asks for.
func (s *survey) settled(def *meta.ReplicaGroup) bool {
	return slices.Equal(s.groups[def.ID].GetNodes(), def.Members)
}

// Survey implements peerv1.MoveServiceServer.
func (m *moveService) Survey(_ context.Context, r *peerv1.SurveyRequest) (*peerv1.SurveyResponse, error) {
	if err := m.open(); err != nil {
		return nil, err
	}
	return m.leaders.surveyHere(r.GetQueues()), nil
}

func (l *Leaders) surveyHere(queues bool) *peerv1.SurveyResponse {
	out := &peerv1.SurveyResponse{Queues: map[uint64]*peerv1.QueueUse{}, Groups: map[uint64]*peerv1.GroupVoters{}}
	for def := range l.cluster.State().ReplicaGroups() {
		members := l.replicas.Members(def.ID)
		if l.replicas.Leader(def.ID) != l.cluster.NodeID() || slices.ContainsFunc(members, func(m groups.Member) bool { return !m.Voter }) {
			continue
		}
		voters := &peerv1.GroupVoters{}
		for _, m := range members {
			voters.Nodes = append(voters.Nodes, m.Node)
		}
		slices.Sort(voters.Nodes)
		out.Groups[def.ID] = voters
	}
	if queues {
		for _, e := range l.queues.all() {
			messages, bytes := e.engine.Use()
			out.Queues[e.def.ID] = &peerv1.QueueUse{Messages: messages, Bytes: bytes}
		}
	}
	return out
}

// survey asks all reachable nodes about their groups and, if queues is set, their queues.
func (l *Leaders) survey(ctx context.Context, queues bool) *survey {
	own := l.surveyHere(queues)
	ctx, cancel := context.WithTimeout(ctx, l.opts.CommitTimeout)
	defer cancel()
	s := &survey{queues: own.Queues, groups: own.Groups}
	var mu sync.Mutex
	var all sync.WaitGroup
	for n := range l.cluster.State().Nodes() {
		if n.Name == l.cluster.NodeID() || !l.cluster.Reachable(n.Name) {
			continue
		}
		all.Go(func() {
			conn, err := l.network.Conn(n.Name)
			var r *peerv1.SurveyResponse
			if err == nil {
				r, err = peerv1.NewMoveServiceClient(conn).Survey(ctx, &peerv1.SurveyRequest{Queues: queues})
			}
			if err != nil {
				l.log.Debug("a node did not report its load", "node", n.DisplayName, "error", err)
			}
			mu.Lock()
			defer mu.Unlock()
			maps.Copy(s.queues, r.GetQueues())
			maps.Copy(s.groups, r.GetGroups())
		})
	}
	all.Wait()
	return s
}

// measure is a survey with the load that the queues have during window.
func (l *Leaders) measure(ctx context.Context, window time.Duration) *survey {
	first, began := l.survey(ctx, true), time.Now()
	if !tasks.Sleep(ctx, window) {
		return first
	}
	s := l.survey(ctx, true)
	s.load = map[uint64]int{}
	seconds := time.Since(began).Seconds()
	for id, now := range s.queues {
		// The count begins anew if the leader changes.
		if was := first.queues[id]; was != nil && now.GetMessages() > was.GetMessages() {
			s.load[id] = int(float64(now.GetMessages()-was.GetMessages()) / seconds)
		}
	}
	return s
}
