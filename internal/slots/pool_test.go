package slots

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/brokerd/brokerd/internal/tasks"
)

func takeAll(p *Pool, o Owner) (n int) {
	for p.TryTake(o) != nil {
		n++
	}
	return n
}

func TestSharesAndReserves(t *testing.T) {
	p := Pool{Size: 8, Reserve: 4}
	var got []int
	for r := Tenant; r <= Cluster; r++ {
		for i := range 5 {
			got = append(got, takeAll(&p, Owner{fmt.Sprint(i), r}))
		}
	}
	if want := []int{4, 2, 1, 1, 0, 2, 1, 1, 0, 0, 2, 1, 1, 0, 0}; !slices.Equal(got, want) {
		t.Errorf("greedy owners got %v, want %v", got, want)
	}
	for _, p := range []*Pool{{Size: SizeFor(3)}, {Size: 100, Most: 3}} {
		if n := takeAll(p, Owner{}); n != 3 {
			t.Errorf("one owner got %d of %d, want 3", n, p.Size)
		}
	}
}

func TestOwnersTakeTurns(t *testing.T) {
	p := Pool{Size: 1}
	claims := map[string]*Claim{}
	for _, name := range []string{"a1", "a2", "a3", "a4", "b1", "b2", "c1"} {
		claims[name] = p.Request(Owner{Name: name[:1]}, 1)
	}
	claims["a3"].Release()
	for _, name := range []string{"a1", "a2", "b1", "c1", "a4", "b2"} {
		if !tasks.Closed(claims[name].Granted()) || p.Used() != 1 {
			t.Fatalf("%s is not alone in turn; %d slots are used", name, p.Used())
		}
		claims[name].Release()
		claims[name].Release()
	}
	if p.Used() != 0 || len(p.accounts) != 0 || p.turns.Len() != 0 {
		t.Errorf("%d slots, %d accounts and %d turns are left", p.Used(), len(p.accounts), p.turns.Len())
	}
}

func TestLargeClaims(t *testing.T) {
	p := Pool{Size: 10}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	whole := p.Take(ended, Owner{Name: "a"}, 10)
	if whole == nil || p.Take(ended, Owner{Name: "b"}, 1) != nil {
		t.Fatal("want the whole pool for a first claim, and then nothing")
	}
	p.Request(Owner{Name: "b"}, 4)
	large := p.Request(Owner{Name: "b"}, 4)
	small := p.Request(Owner{Name: "b"}, 1)
	whole.Release()
	if p.Used() != 4 {
		t.Errorf("%d slots are used, want only the first claim's 4", p.Used())
	}
	large.Release()
	if !tasks.Closed(small.Granted()) {
		t.Error("a claim waits behind one that was withdrawn")
	}
}
