package admin

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/internal/slots"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func TestCostlyCallsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := workload{memoryLimit: func() int64 { return 512 << 20 }}
		var begun atomic.Int32
		call := func(user, method string) {
			turn, err := w.awaitTurn(t.Context(), slots.Owner{Name: user}, method, nil)
			if err != nil {
				t.Error(err)
			}
			defer turn.Release()
			begun.Add(1)
			time.Sleep(time.Second) // the call works, on fake time
		}
		expect := func(want int32) {
			t.Helper()
			synctest.Wait()
			if got := begun.Load(); got != want {
				t.Errorf("%d calls have begun, want %d", got, want)
			}
		}
		for range 20 {
			go call("script", adminv1.QueueService_ConvertQueue_FullMethodName)
		}
		expect(4)
		go call("script", adminv1.QueueService_PeekMessages_FullMethodName)
		go call("other", adminv1.QueueService_ConvertQueue_FullMethodName)
		expect(6)
		time.Sleep(time.Minute) // enough fake time for all turns
		expect(22)
	})
}

// TestLargeYAMLTakesTurns: its tree needs far more memory than the request has reserved.
func TestLargeYAMLTakesTurns(t *testing.T) {
	for name, want := range map[string]int32{"large.yaml": 3, "large.json": 5} {
		synctest.Test(t, func(t *testing.T) {
			w := workload{memoryLimit: func() int64 { return 512 << 20 }}
			content := []byte("queues:\n" + strings.Repeat("- name: q\n", 80_000))
			request := &adminv1.DiffDefinitionsRequest{Files: []*adminv1.DefinitionFile{{Name: name, Content: content}}}
			var begun atomic.Int32
			for range 5 {
				go func() {
					turn, _ := w.awaitTurn(t.Context(), slots.Owner{Name: "u"}, adminv1.DefinitionService_DiffDefinitions_FullMethodName, request)
					defer turn.Release()
					begun.Add(1)
					time.Sleep(time.Second) // the call works, on fake time
				}()
			}
			synctest.Wait()
			if got := begun.Load(); got != want {
				t.Errorf("%s: %d calls have begun, want %d", name, got, want)
			}
			time.Sleep(time.Minute) // enough fake time for all turns
		})
	}
}
