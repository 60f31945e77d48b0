package socket

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestKeepSpare takes descriptors until connections would have to use the last ones: those are
// closed, and served again later.
func TestKeepSpare(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	spare := descriptorLimit() - 300 // connections may have the first 300
	refused := make(chan struct{}, 8)
	l = KeepSpare(l, spare, func(net.Conn) { refused <- struct{}{} })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = c.Write([]byte("x"))
			_ = c.Close()
		}
	}()
	served := func() bool {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(testwait.Patience))
		b, err := io.ReadAll(c)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatal("neither served nor refused")
		}
		return len(b) > 0
	}
	if !served() || Scarce(spare) {
		t.Fatal("refused although there are descriptors")
	}
	var held []*os.File
	for range 300 {
		f, err := os.Open(os.DevNull)
		if err != nil {
			t.Fatal(err)
		}
		held = append(held, f)
	}
	if served() || !Scarce(spare) {
		t.Error("served although that takes one of the last descriptors")
	}
	<-refused
	for _, f := range held {
		_ = f.Close()
	}
	if !served() || Scarce(spare) {
		t.Error("refused although there are descriptors again")
	}
}
