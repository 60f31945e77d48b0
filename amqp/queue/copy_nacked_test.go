package queue

import (
	"bytes"
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// setFull decides whether the log refuses messages.
func (s *site) setFull(full bool) {
	synctest.Wait()
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	s.log.fail = func(op *block.Op) error {
		if full && (op.Kind == block.OpPut || op.Kind == block.OpReplace) {
			return syscall.ENOSPC
		}
		return nil
	}
}

func TestFormerSourceStoresNackedMessages(t *testing.T) {
	for _, writes := range []string{"+-+", "--+", "++-", "---"} { // the log refuses those with a minus
		for _, size := range []int{8, block.LargeBody} {
			for _, paged := range []bool{false, true} {
				t.Run(fmt.Sprint(writes, size, paged), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { restartWithNacked(t, writes, size, paged) })
				})
			}
		}
	}
}

func restartWithNacked(t *testing.T, writes string, size int, paged bool) {
	s := &site{opts: Options{ID: 1, Durable: true, Settings: NoSettings}, log: newScriptLog()}
	s.start()
	defer s.stop()
	for id, write := range writes {
		s.setFull(write == '-')
		<-put(s.q, rec(uint64(id), size, true)).completed
	}
	s.setFull(false)
	if _, _, _, err := s.q.Get(true); err != nil {
		t.Fatal(err)
	}
	for i := 0; paged && i < len(writes); i++ {
		s.q.call(func() {
			s.q.pager.sealTails()
			l := s.q.backlog.subqueues[0]
			l.eachBlock(l.all(), func(b *memBlock, _, _ uint32) {
				if b.stored() {
					s.q.pager.account(-int64(b.inMemory()))
					b.forget()
				} else if b.inflight == 0 {
					s.q.pager.spillOut(b)
				}
			})
		})
		synctest.Wait()
	}
	s.become(Copy)
	for _, full := range []bool{true, false} {
		s.setFull(full)
		_, _, err := s.q.StandbyCopy().Inventory()
		testmust.Succeed(t, err)
	}
	synctest.Wait()
	s.stop()
	s.start()
	s.become(Serving)
	list, _, err := s.q.Peek(PeekFrom{}, 10)
	testmust.Succeed(t, err)
	if len(list) != 2 {
		t.Fatalf("got %d messages after the restart, want the 2 that were not consumed", len(list))
	}
	for i, m := range list {
		if !bytes.Equal(m.Record.Body, rec(uint64(i+1), size, true).Body) {
			t.Errorf("message %d has another body", i+1)
		}
	}
}
