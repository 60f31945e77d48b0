package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/admin/timeline"
	"github.com/brokerd/brokerd/cluster/records"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var timelineStream = records.Stream{Name: "rates", MaxAge: timeline.MaxAge, MaxBytes: timeline.MaxBytes}

const (
	// timelineWarmUp is the uptime from which a node may create the stream. By then the other nodes
	// of a new cluster have joined.
	timelineWarmUp = 2 * time.Minute
	// A node that stops writes one larger record, and does not wait long for it.
	lastRecordBytes = 768 << 10
	lastRecordTime  = 500 * time.Millisecond
	// leastRecordBytes is a node's share of timeline.StepBytes however large the cluster is.
	leastRecordBytes = 1 << 10
	timelineReadTime = 10 * time.Second
	defaultPoints    = 60
	// maxSummedVHosts bounds the memory of a chart for a user who sees only some virtual hosts.
	maxSummedVHosts = 64
)

// keepTimeline stores a record every minute, and a last one when end is closed.
func (sm *sampler) keepTimeline(end <-chan struct{}) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() { <-end; cancel() }()
	recorder, store := sm.meter.Recorder, sm.broker.Records().Store()
	save := func(ctx context.Context, limit time.Duration) {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		if err := recorder.Save(func(record []byte) error { return store.Append(ctx, timelineStream, record) }); err != nil {
			sm.log.Debug("rates and depths were not stored", "error", err)
		}
	}
	tasks.Sleep(ctx, time.Second) // so that a record follows a sample, and does not race with it
	for tasks.Sleep(ctx, timeline.Step) {
		recorder.Cut(max(timeline.StepBytes/max(len(sm.broker.Cluster().Nodes()), 1), leastRecordBytes))
		if store.Exists(timelineStream.Name) || recorder.Used() && time.Since(sm.started) >= timelineWarmUp {
			save(ctx, timeline.Step/4)
		}
	}
	if store.Exists(timelineStream.Name) {
		recorder.Cut(lastRecordBytes)
		save(context.Background(), lastRecordTime)
	}
}

func (svc *diagnosticService) GetTimeline(ctx context.Context, r *adminv1.GetTimelineRequest) (*adminv1.GetTimelineResponse, error) {
	if fromPeer(ctx) {
		return &adminv1.GetTimelineResponse{Unsaved: svc.meter.Recorder.Unsaved(r.GetUnsavedKeys())}, nil
	}
	age := cmp.Or(time.Duration(r.GetAgeSeconds())*time.Second, 24*time.Hour)
	step := cmp.Or(time.Duration(r.GetStepSeconds())*time.Second, (age/defaultPoints + timeline.Step - 1).Truncate(timeline.Step))
	if age > timeline.MaxAge {
		return nil, violation("age_seconds", "got %v, want at most %v", age, timeline.MaxAge)
	}
	if step%timeline.Step != 0 || step > timeline.MaxAge {
		return nil, violation("step_seconds", "got %v, want whole minutes up to %v", step, timeline.MaxAge)
	}
	keys, err := svc.timelineKeys(ctx, r)
	if err != nil {
		return nil, err
	}
	// The nodes are asked first, so that what they store meanwhile is in the stream.
	unsaved := svc.meter.Recorder.Unsaved(keys)
	answers, _ := askPeers(ctx, svc.peers, adminv1.NewDiagnosticServiceClient, adminv1.DiagnosticServiceClient.GetTimeline,
		&adminv1.GetTimelineRequest{UnsavedKeys: keys})
	for _, one := range answers {
		unsaved = slices.Concat(unsaved, one.GetUnsaved())
	}
	// Until then every running node has taken its samples.
	now, out := time.Now().Add(-rates.Interval-2*time.Second), &adminv1.GetTimelineResponse{}
	chart := timeline.NewChart(keys, r.GetQueue() == "" && r.Exchange == nil, now.Add(-age), now, step)
	if q := svc.broker.State().Queue(r.GetVhost(), r.GetQueue()); q != nil {
		chart.Queue = q.ID
	}
	ctx, cancel := context.WithTimeout(ctx, timelineReadTime)
	defer cancel()
	if err := svc.broker.Records().Store().Read(ctx, timelineStream.Name, now.Add(-age-step), func(record []byte) bool { chart.Add(record); return true }); err != nil {
		out.Problem = text(err.Error())
	}
	if err := svc.broker.Records().Store().Allowed(); err != nil {
		out.Problem = text(err.Error())
	}
	for _, record := range unsaved {
		chart.Add(record)
	}
	out.Points = chart.Points()
	return out, nil
}

// timelineKeys returns the series whose sum a request asks for.
func (svc *diagnosticService) timelineKeys(ctx context.Context, r *adminv1.GetTimelineRequest) (keys []timeline.Key, _ error) {
	identity := svc.broker.State().VHostIdentity
	switch {
	case r.GetQueue() != "" && r.Exchange != nil:
		return nil, violation("exchange", "want a queue or an exchange, not both")
	case r.GetVhost() == "" && (r.GetQueue() != "" || r.Exchange != nil):
		return nil, violation("vhost", "want the virtual host of the queue or exchange")
	case r.GetQueue() != "":
		return []timeline.Key{timeline.Queue(identity(r.GetVhost()), r.GetQueue())}, nil
	case r.Exchange != nil:
		return []timeline.Key{timeline.Exchange(identity(r.GetVhost()), r.GetExchange())}, nil
	}
	for _, vhost := range vhostsFor(ctx, svc.broker, r.GetVhost()) {
		if vhost == "" {
			return []timeline.Key{timeline.Cluster}, nil
		}
		keys = append(keys, timeline.VHost(identity(vhost)))
	}
	if len(keys) > maxSummedVHosts {
		return nil, violation("vhost", "want one: without the tag monitoring, at most %d are added up", maxSummedVHosts)
	}
	return keys, nil
}
