package handshake

import (
	"errors"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// inBubble runs f on fake time, with one processor for handshakes.
func inBubble(t *testing.T, f func(*testing.T)) {
	usual := computing
	defer func() { computing = usual }()
	synctest.Test(t, func(t *testing.T) {
		computing = make(chan struct{}, 1)
		f(t)
	})
}

func TestLinesAlternate(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		crowd, operator := NewLine(), NewLine()
		var first Turn
		first.Take(crowd, nil)
		served, leave := make(chan rune, 4), make(chan struct{})
		for _, name := range "axbco" {
			line, cancel := crowd, chan struct{}(nil)
			switch name {
			case 'o':
				line = operator
			case 'x':
				cancel = leave
			}
			go func() {
				var turn Turn
				if turn.Take(line, cancel) {
					served <- name
					turn.End()
				}
			}()
			synctest.Wait()
		}
		close(leave)
		synctest.Wait()
		if len(served) > 0 {
			t.Fatal("two handshakes compute on one processor")
		}
		first.End()
		first.End()
		if got := string([]rune{<-served, <-served, <-served, <-served}); got != "oabc" {
			t.Errorf("served in the order %s, want oabc", got)
		}
	})
}

func TestHandshakesMakeWay(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const turns, work = 10, 2 * time.Millisecond
		line := NewLine()
		crowd := func() time.Duration {
			began := time.Now()
			for range turns {
				var turn Turn
				turn.Take(line, nil)
				<-time.After(work)
				turn.End()
			}
			return time.Since(began)
		}
		if got := crowd(); got != turns*work {
			t.Errorf("alone, the handshakes take %v, want %v", got, turns*work)
		}
		end := MakeWay()
		if got, want := crowd(), (2*turns-1)*work; got != want {
			t.Errorf("beside a hash, the handshakes take %v, want %v", got, want)
		}
		end()
		if got, want := crowd(), (turns+1)*work; got != want { // with the last rest from before
			t.Errorf("after the hash, the handshakes take %v, want %v", got, want)
		}
	})
}

func TestSlowClientHoldsNoTurn(t *testing.T) {
	for name, use := range map[string]func(net.Conn){
		"read":  func(c net.Conn) { _, _ = c.Read(make([]byte, 1)) },
		"write": func(c net.Conn) { _, _ = c.Write(make([]byte, 1)) },
		"close": func(c net.Conn) { _ = c.Close() },
	} {
		inBubble(t, func(t *testing.T) {
			server, client := net.Pipe()
			defer client.Close()
			line, slow := NewLine(), InTurns(server, time.Minute)
			if err := slow.(Waiter).AwaitTurn(t.Context(), line); err != nil {
				t.Fatal(err)
			}
			var served atomic.Bool
			go func() { served.Store(new(Turn).Take(line, t.Context().Done())) }()
			go use(slow)
			synctest.Wait()
			if !served.Load() {
				t.Errorf("the turn outlasts a %s", name)
			}
		})
	}
}

func TestTimeoutStartsWithTheTurn(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const timeout = 5 * time.Second
		server, client := net.Pipe()
		defer client.Close()
		line, late := NewLine(), InTurns(server, timeout)
		var first Turn
		first.Take(line, nil)
		time.AfterFunc(2*timeout, first.End)
		if err := errors.Join(late.SetDeadline(time.Now().Add(timeout)), late.(Waiter).AwaitTurn(t.Context(), line)); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if _, err := late.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(began) != timeout {
			t.Errorf("a silent client gets %v after %v, want a timeout after %v", err, time.Since(began), timeout)
		}
	})
}
