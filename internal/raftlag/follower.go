package raftlag

import "github.com/hashicorp/raft"

// Admit delays Raft's response to an incoming message until the entries that it acknowledges are synced
// (rule 3). The owner calls it for each message that it is about to give Raft, before it removes any
// entries from it.
func (l *Log) Admit(rpc *raft.RPC) {
	m, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok || len(m.Entries) == 0 || !l.mayLag() {
		return
	}
	last := m.Entries[len(m.Entries)-1].Index
	early, sender := make(chan raft.RPCResponse, 1), rpc.RespChan
	rpc.RespChan = early
	go func() {
		select {
		case response := <-early:
			if err := l.Await(last); err != nil {
				response = raft.RPCResponse{Response: new(raft.AppendEntriesResponse), Error: err} // a pipeline reads both
			}
			sender <- response // every transport leaves room for it
		case <-l.closed:
		}
	}()
}

// mayLag reports whether the buffer may hold entries when Raft answers its next message. A former
// leader may be sent the very entries that it has yet to sync.
func (l *Log) mayLag() bool {
	r := l.raft.Load()
	if l.opts.Followers || (r != nil && r.State() != raft.Follower) {
		return true
	}
	_, last := l.bounds()
	return last > 0
}
