// Package testdns is a name server in memory, which a test can make fail.
package testdns

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"sync"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

// Server gives the same answer for all names. It is safe for concurrent use.
type Server struct {
	Resolver *net.Resolver

	mu      sync.Mutex
	changed sync.Cond
	hangs   bool
	code    dnsmessage.RCode
	ips     []string
}

// New returns a server that answers with these IPv4 addresses.
func New(t testing.TB, ips ...string) *Server {
	s := &Server{ips: ips}
	s.changed.L = &s.mu
	s.Resolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go s.serve(server)
		return client, nil
	}}
	t.Cleanup(s.Deny)
	return s
}

// Answer ends a fault, and sets the addresses.
func (s *Server) Answer(ips ...string) { s.set(false, dnsmessage.RCodeSuccess, ips) }

// Hang holds all answers back until the next change.
func (s *Server) Hang() { s.set(true, 0, nil) }

// Fail answers that the server has failed.
func (s *Server) Fail() { s.set(false, dnsmessage.RCodeServerFailure, nil) }

// Deny answers that there is no such name.
func (s *Server) Deny() { s.set(false, dnsmessage.RCodeNameError, nil) }

// FailPartly denies the question for IPv4 addresses, and fails the others. A resolver meets the same mix
// if one of its search domains fails.
func (s *Server) FailPartly() { s.set(false, partly, nil) }

// partly is the code of FailPartly. It is never sent.
const partly dnsmessage.RCode = 15

func (s *Server) set(hangs bool, code dnsmessage.RCode, ips []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hangs, s.code, s.ips = hangs, code, ips
	s.changed.Broadcast()
}

// serve answers one question, as over TCP.
func (s *Server) serve(c net.Conn) {
	defer c.Close()
	var size uint16
	if binary.Read(c, binary.BigEndian, &size) != nil {
		return
	}
	var m dnsmessage.Message
	question := make([]byte, size)
	if _, err := io.ReadFull(c, question); err != nil || m.Unpack(question) != nil {
		return
	}
	s.complete(&m)
	if answer, err := m.Pack(); err == nil {
		_, _ = c.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(answer))), answer...)) // the client may be gone
	}
}

// complete turns a question into its answer.
func (s *Server) complete(m *dnsmessage.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.hangs {
		s.changed.Wait()
	}
	m.Response, m.Authoritative, m.RCode = true, true, s.code
	q := m.Questions[0]
	switch {
	case s.code != partly:
	case q.Type == dnsmessage.TypeA:
		m.RCode = dnsmessage.RCodeNameError
	default:
		m.RCode = dnsmessage.RCodeServerFailure
	}
	if q.Type != dnsmessage.TypeA {
		return
	}
	for _, ip := range s.ips {
		m.Answers = append(m.Answers, dnsmessage.Resource{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
			Body: &dnsmessage.AResource{A: netip.MustParseAddr(ip).As4()}})
	}
}
