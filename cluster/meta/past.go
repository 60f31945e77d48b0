package meta

import (
	"errors"

	"github.com/hashicorp/raft"
)

// Name identifies a queue or an exchange.
type Name struct{ VHost, Name string }

// Past says when objects were last created, as far back as the log of a member goes. Each value is
// the member's state after that entry.
type Past struct {
	VHosts            map[string]StateHash
	Queues, Exchanges map[Name]StateHash
	Routes            StateHash // the last new binding or policy
}

// ReadPast reads the log of the stopped member in dir. It may write to the directory.
func ReadPast(dir string) (_ *Past, err error) {
	c, _, err := checkDir(dir)
	if err != nil {
		return nil, err
	}
	db, err := openLog(logPath(dir), c)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	hashes, err := openLedger(dir, db)
	if err != nil {
		return nil, err
	}
	defer hashes.file.Close()
	first, errFirst := db.FirstIndex()
	last, errLast := db.LastIndex()
	p := &Past{VHosts: map[string]StateHash{}, Queues: map[Name]StateHash{}, Exchanges: map[Name]StateHash{}}
	for i := max(first, 1); i <= last; i++ {
		var entry raft.Log
		if err := db.GetLog(i, &entry); errors.Is(err, raft.ErrLogNotFound) { // a snapshot has replaced it
			continue
		} else if err != nil {
			return nil, err
		}
		after := hashes.hashAt(i)
		if entry.Type != raft.LogCommand || after.Index == 0 || after.Hash == hashes.hashAt(i-1).Hash { // it has created nothing
			continue
		}
		commands, _, err := decodeBatch(entry.Data, CommandVersion)
		if err != nil {
			return nil, err
		}
		for _, c := range commands {
			p.note(c.Command, after)
		}
	}
	return p, errors.Join(errFirst, errLast)
}

func (p *Past) note(c Command, after StateHash) {
	switch c := c.(type) {
	case PutVHost:
		p.VHosts[c.VHost.Name] = after
	case DeclareQueue:
		p.Queues[Name{c.Queue.VHost, c.Queue.Name}] = after
	case DeclareExchange:
		p.Exchanges[Name{c.Exchange.VHost, c.Exchange.Name}] = after
	case Bind, PutPolicy:
		p.Routes = after
	}
}
