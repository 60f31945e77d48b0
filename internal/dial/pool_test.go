package dial

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// service is an HTTP server in memory behind a proxy.
type service struct {
	delay    atomic.Int64
	dialed   atomic.Int32
	lost     atomic.Int32 // the connections up to this number get no more answers
	answered atomic.Int32
}

func (s *service) dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	number := s.dialed.Add(1)
	go func() {
		defer server.Close()
		for in := bufio.NewReader(server); ; {
			r, err := http.ReadRequest(in)
			if err != nil {
				return
			}
			body, _ := io.ReadAll(r.Body)
			if number > s.lost.Load() {
				s.answered.Add(1)
				time.Sleep(time.Duration(s.delay.Load())) // the server's latency, on fake time
				response := http.Response{StatusCode: http.StatusOK, ProtoMajor: 1, ProtoMinor: 1,
					ContentLength: int64(len(body)), Body: io.NopCloser(strings.NewReader(string(body)))}
				_ = response.Write(server) // the next read fails too
			}
		}
	}()
	return client, nil
}

// withFullPool runs a test on fake time, with six idle connections. post reports whether a request
// succeeds within five seconds.
func withFullPool(t *testing.T, repeatable func(*http.Request) bool, test func(t *testing.T, s *service, post func() bool)) {
	synctest.Test(t, func(t *testing.T) {
		s := new(service)
		s.delay.Store(int64(time.Millisecond))
		pool := NewPool(&http.Transport{DialContext: s.dial, MaxIdleConnsPerHost: 6}, repeatable)
		client := &http.Client{Transport: pool, Timeout: 5 * time.Second}
		defer time.Sleep(time.Minute) // for the answers to abandoned attempts
		defer client.CloseIdleConnections()
		post := func() bool {
			r, err := client.Post("http://service.test/", "text/plain", strings.NewReader("a hat"))
			if err != nil {
				return false
			}
			defer r.Body.Close()
			body, err := io.ReadAll(r.Body)
			return err == nil && string(body) == "a hat"
		}
		var all sync.WaitGroup
		for range 6 {
			all.Go(func() { post() })
		}
		all.Wait()
		s.answered.Store(0)
		test(t, s, post)
	})
}

func TestPoolRepeatsOnANewConnection(t *testing.T) {
	withFullPool(t, All, func(t *testing.T, s *service, post func() bool) {
		s.lost.Store(s.dialed.Load())
		began := time.Now()
		for i := range 8 {
			if !post() {
				t.Errorf("request %d fails", i)
			}
		}
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("more than one request has waited: %v", took)
		}
	})
}

func TestPoolLosesOneRequestThatItMayNotRepeat(t *testing.T) {
	withFullPool(t, Reads, func(t *testing.T, s *service, post func() bool) {
		s.lost.Store(s.dialed.Load())
		if post() || s.answered.Load() > 0 {
			t.Error("the request was repeated")
		}
		if !post() {
			t.Error("the next request fails too")
		}
	})
}

func TestPoolWaitsForASlowServer(t *testing.T) {
	withFullPool(t, All, func(t *testing.T, s *service, post func() bool) {
		s.delay.Store(int64(4500 * time.Millisecond))
		for i := range 4 {
			if !post() {
				t.Errorf("request %d fails", i)
			}
		}
		if n := s.answered.Load(); n != 5 {
			t.Errorf("the server has got %d requests, want only the first of 4 twice", n)
		}
	})
}
