package api

import (
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/admin/rates"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func TestAverageRateBetweenSamples(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		count := func(at time.Time) uint64 { return uint64(20 * at.Sub(began).Seconds()) }
		var samples []*adminv1.Sample
		for ; time.Since(began) < 20*time.Second; time.Sleep(time.Second) {
			if time.Since(began)%rates.Interval == 0 {
				samples = append(samples, &adminv1.Sample{Time: timestamppb.Now()})
			}
			o := sampled(span{age: 10 * time.Second, step: time.Second}, count(time.Now()), 20, historyOf(samples),
				func(s *adminv1.Sample) uint64 { return count(s.GetTime().AsTime()) })
			if got := o.get("avg_rate"); len(samples) > 1 && got != 20.0 {
				t.Errorf("after %v: %v, want 20", time.Since(began), got)
			}
		}
	})
}

func TestAverageRateOfNewObject(t *testing.T) {
	if got := sampled(span{age: time.Minute, step: time.Minute}, 100, 20, nil, nil).get("avg_rate"); got != 20.0 {
		t.Errorf("before the first step: %v, want the current rate of 20", got)
	}
}

func TestAverageRateOfFallingValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		history := historyOf([]*adminv1.Sample{{Time: timestamppb.Now(), MessagesReady: 100}})
		time.Sleep(10 * time.Second) // fake time
		for kind, want := range map[string]float64{ofLengths: -8, ofNodes: -8, ofMessages: 0, ofData: 0} {
			c := &call{query: url.Values{kind + "_age": {"10"}, kind + "_incr": {"5"}}}
			o := sampled(c.spanOf(kind), 20, 0, history, (*adminv1.Sample).GetMessagesReady)
			if got := o.get("avg_rate"); got != want {
				t.Errorf("%s fall from 100 to 20 in 10 s: %v, want %v", kind, got, want)
			}
		}
	})
}
