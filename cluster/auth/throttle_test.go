package auth

import (
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestParallelWrongPasswords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var chain Chain
		chain.Configure(Options{Links: []Link{{Backend: new(server).remote(t)}}, FreeFailures: 10, MaxDelay: 3 * time.Second})
		login := func(address, name, password string) error {
			_, err := chain.Login(t.Context(), Credentials{Name: name, Password: password, Address: netip.MustParseAddr(address)})
			return err
		}
		const shared = "192.0.2.1"
		for round := range 3 {
			var wg sync.WaitGroup
			var checked atomic.Int32
			for i := range 300 {
				wg.Go(func() {
					if errors.Is(login(shared, "ann", fmt.Sprint(round, i)), ErrLoginRefused) {
						checked.Add(1)
					}
				})
				wg.Go(func() {
					if err := login(shared, fmt.Sprint("fleet", round), "outdated"); !errors.Is(err, ErrLoginRefused) {
						t.Errorf("one wrong password from many clients: %v", err)
					}
				})
			}
			synctest.Wait()
			for _, c := range [][2]string{{fmt.Sprint("192.0.2.1", round), "ann"}, {shared, fmt.Sprint("fleet", round)}} {
				wg.Go(func() {
					if err := login(c[0], c[1], "right"); err != nil {
						t.Errorf("%s is locked out: %v", c, err)
					}
				})
			}
			if wg.Wait(); checked.Load() == 0 || checked.Load() > 50 {
				t.Errorf("round %d: %d of 300 passwords were checked", round, checked.Load())
			}
		}
		pass(time.Minute)
		if err := login(shared, "ann", "right"); err != nil {
			t.Errorf("afterwards: %v", err)
		}
		if n := len(chain.throttle.lines); n > 0 {
			t.Errorf("%d lines are left", n)
		}
	})
}
