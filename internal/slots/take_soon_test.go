package slots

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestTakeSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, o := &Pool{Size: 1}, Owner{Name: "a"}
		take := func(ctx context.Context, granted bool, after time.Duration) *Claim {
			t.Helper()
			began := time.Now()
			c := p.TakeSoon(ctx, o)
			if (c != nil) != granted || time.Since(began) != after {
				t.Errorf("granted is %t after %v, want %t after %v", c != nil, time.Since(began), granted, after)
			}
			return c
		}
		time.AfterFunc(time.Second, take(t.Context(), true, 0).Release)
		take(t.Context(), true, time.Second)
		take(t.Context(), false, Patience)
		take(Hurry(t.Context()), false, hurriedPatience)
		for range maxLine {
			go p.TakeSoon(t.Context(), o)
		}
		synctest.Wait()
		take(t.Context(), false, 0)
	})
}
