package perf

import (
	"context"
	"io"
	"net"
	"testing"
	"time"
)

func TestScenariosAreValid(t *testing.T) {
	seen := map[string]bool{}
	for _, s := range Scenarios {
		o := s.Options()
		if err := o.Validate(); err != nil {
			t.Errorf("%s: %v", s.Name, err)
		}
		if o.Count == 0 && o.Duration == 0 {
			t.Errorf("%s does not end", s.Name)
		}
		if seen[s.Name] || FindScenario(s.Name) == nil || s.About == "" {
			t.Errorf("%s comes twice, is not found or has no description", s.Name)
		}
		seen[s.Name] = true
	}
	if FindScenario("none") != nil {
		t.Error("a scenario without a name is found")
	}
}

// TestLongLine has bytes go to an echo and back, and the end of the connection after them.
func TestLongLine(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ended := make(chan error, 1)
	go func() {
		c, err := l.Accept()
		if err == nil {
			_, err = io.Copy(c, c)
			c.Close()
		}
		ended <- err
	}()
	const delay = 20 * time.Millisecond
	c, err := dialLong(context.Background(), &net.Dialer{}, l.Addr().String(), delay)
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"there", "and back"} {
		begin, got := time.Now(), make([]byte, len(text))
		if _, err := io.WriteString(c, text); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(c, got); err != nil || string(got) != text {
			t.Fatalf("got %q, %v; want %q", got, err, text)
		}
		if took := time.Since(begin); took < 2*delay {
			t.Errorf("there and back in %v, want at least %v", took, 2*delay)
		}
	}
	c.Close()
	select {
	case err := <-ended:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(30 * time.Second):
		t.Fatal("the far end does not see that the connection has ended")
	}
}
