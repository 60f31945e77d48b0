package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// kafka has one topic, with a partition for each queue. Durable work uses acks=all and a share
// group, and other work acks=0 and a plain reader. The variant sync flushes the log before each
// answer.
type kafka struct {
	admin *kgo.Client

	mu        sync.Mutex
	consumers []*kgo.Client
}

var always = context.Background()

func kafkaClient(options ...kgo.Opt) *kgo.Client {
	options = append(options, kgo.SeedBrokers(job.nodes...), kgo.DisableClientMetrics(),
		kgo.MetadataMinAge(100*time.Millisecond))
	return must(kgo.NewClient(options...))
}

func (k *kafka) declare() {
	k.admin = kafkaClient()
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = job.name, int32(job.queues), int16(len(job.nodes))
	if job.variant == "sync" {
		t.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "flush.messages", Value: new("1")}}
	}
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = append(create.Topics, t)
	for {
		answer, err := create.RequestWith(always, k.admin)
		if err == nil {
			err = kerr.ErrorForCode(answer.Topics[0].ErrorCode)
		}
		if err == nil || errors.Is(err, kerr.TopicAlreadyExists) {
			break
		}
		phase.Store(err.Error())
		time.Sleep(200 * time.Millisecond)
	}
	alter := kmsg.NewPtrIncrementalAlterConfigsRequest()
	alter.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: job.name,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")},
		},
	}}
	check(kerr.ErrorForCode(must(alter.RequestWith(always, k.admin)).Resources[0].ErrorCode))
}

// left waits until the broker has answered all acknowledgements.
func (k *kafka) left() int {
	for _, c := range k.consumers {
		if job.durable {
			check(c.FlushAcks(always))
		}
	}
	return 0
}

func (k *kafka) remove() {
	request := kmsg.NewPtrDeleteTopicsRequest()
	request.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &job.name}}
	must(request.RequestWith(always, k.admin))
}

type kafkaSender struct {
	client  *kgo.Client
	window  *window
	records []kgo.Record // unused ones; both are allocated in bulk
	bodies  []byte
	sent    int
}

func (*kafka) publisher(_ int, w *window) sender {
	options := []kgo.Opt{
		kgo.DefaultProduceTopic(job.name), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(1 << 20), kgo.MaxBufferedRecords(1 << 20),
	}
	if job.window > 1 { // a broker takes one request of a connection at a time, so they must be large
		options = append(options, kgo.ProducerLinger(time.Millisecond))
	}
	if !job.durable {
		options = append(options, kgo.RequiredAcks(kgo.NoAck()), kgo.DisableIdempotentWrite())
	}
	return &kafkaSender{client: kafkaClient(options...), window: w}
}

func (s *kafkaSender) add(queue int, head, rest []byte) {
	if len(s.records) == 0 {
		s.records = make([]kgo.Record, 64)
	}
	if len(s.bodies) < job.size {
		s.bodies = make([]byte, max(job.size, 32<<10))
	}
	r, number := &s.records[0], s.sent
	r.Partition, r.Value = int32(queue), append(append(s.bodies[:0:job.size], head...), rest...)
	s.records, s.bodies, s.sent = s.records[1:], s.bodies[job.size:], s.sent+1
	if !job.durable {
		s.client.Produce(always, r, nil)
		return
	}
	s.client.Produce(always, r, func(_ *kgo.Record, err error) {
		check(err)
		s.window.confirm(number, number)
		s.window.wake()
	})
}

func (*kafkaSender) flush()  {}
func (*kafkaSender) finish() {}

func (k *kafka) consume(_ int, _ []int, s *sink) {
	options := []kgo.Opt{
		kgo.ConsumeTopics(job.name),
		kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.FetchMaxPartitionBytes(4 << 20),
	}
	if job.durable {
		options = append(options, kgo.ShareGroup(job.name), kgo.ShareMaxRecords(int32(job.prefetch)),
			kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { check(results.Error()) }))
	}
	client := kafkaClient(options...)
	k.mu.Lock()
	k.consumers = append(k.consumers, client)
	k.mu.Unlock()
	go func() {
		for {
			client.PollFetches(always).EachRecord(func(r *kgo.Record) {
				s.take(r.Value, len(r.Value))
				if job.durable {
					r.Ack(kgo.AckAccept)
				}
			})
			s.pause()
		}
	}()
}
