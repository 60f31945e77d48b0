package standby

import (
	"crypto/rand"
	"io"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// answer is the reply of the last round that a node has cut. The node keeps it, so that the standby can
// fetch the rest after a broken connection. A message can so be larger than what the link carries at once.
type answer struct {
	name   string
	bytes  encoded
	expiry *time.Timer
}

var errForgotten = status.Error(codes.NotFound, "the connection has broken, and the rest of the answer is gone")

// Serve answers a call of Replicate. member says that a node of this cluster has made it.
func (s *Service) Serve(call adminv1.StandbyService_ReplicateServer, member bool) error {
	first, err := call.Recv()
	if place := first.GetResume(); place != nil {
		return s.resumeAnswer(call, place)
	}
	r := new(request)
	if err == nil {
		err = decode(&pipe{rest: first.GetBlocks(), receive: func() ([]byte, error) {
			m, err := call.Recv()
			return m.GetBlocks(), err
		}}, r)
	}
	if err != nil {
		return status.Errorf(codes.InvalidArgument, "the request cannot be read: %v", err)
	}
	if r.Op == opRound {
		s.forgetAnswer()
	}
	handle := s.answerPartner
	if member {
		handle = s.answerMember
	}
	a, err := handle(call.Context(), r)
	if err != nil {
		return err
	}
	latest := gobForm
	if r.Unpacks {
		latest = packedForm
	} else if first.GetReadsCargo() {
		latest = cargoForm
	}
	out, err := encode(a, latest)
	if err != nil {
		return err
	}
	if r.Op != opRound || !first.GetReadsCargo() || out.size() <= pieceLen {
		return out.send(0, func(b []byte) error { return call.Send(&adminv1.ReplicateResponse{Blocks: b}) })
	}
	kept := &answer{name: rand.Text(), bytes: out, expiry: time.AfterFunc(sessionTime, s.forgetAnswer)}
	s.answer.Store(kept)
	return s.sendAnswer(call, kept, 0)
}

func (s *Service) forgetAnswer() {
	if a := s.answer.Swap(nil); a != nil {
		a.expiry.Stop()
	}
}

func (s *Service) sendAnswer(call adminv1.StandbyService_ReplicateServer, a *answer, offset uint64) error {
	return a.bytes.send(offset, func(b []byte) error {
		if s.answer.Load() == a {
			a.expiry.Reset(sessionTime)
		}
		offset += uint64(len(b))
		next := &adminv1.AnswerPlace{Node: s.broker.NodeID(), Answer: a.name, Offset: offset}
		return call.Send(&adminv1.ReplicateResponse{Blocks: b, Next: next})
	})
}

// resumeAnswer sends the rest of an answer. Behind a load balancer, another node may have it.
func (s *Service) resumeAnswer(call adminv1.StandbyService_ReplicateServer, place *adminv1.AnswerPlace) error {
	if a := s.answer.Load(); a != nil && a.name == place.GetAnswer() {
		return s.sendAnswer(call, a, place.GetOffset())
	}
	conn := s.connTo(place.GetNode())
	if conn == nil {
		return errForgotten
	}
	rest, err := askForRest(call.Context(), conn, place)
	for err == nil {
		var m *adminv1.ReplicateResponse
		if m, err = rest.Recv(); err == nil {
			err = call.Send(m)
		}
	}
	if err == io.EOF {
		return nil
	}
	return errForgotten
}
