package simulation

import (
	"math/rand/v2"
	"time"
)

// values are the limits and times of a lane's features. A policy change doubles some of them.
type values struct {
	Length, Bytes, Failures    int
	Rate, Stored, DeliveryRate int
	QueueTTL                   time.Duration
	MessageTTLs                [2]time.Duration // in whole seconds, for MQTT
	Delay, Lease, Retry        time.Duration
	Retention                  time.Duration // in whole seconds
}

// plainValues are for the lanes whose scenario has no others.
var plainValues = values{
	Length: 10, Bytes: 1200, Failures: 2, Rate: 20, Stored: 8 << 10, DeliveryRate: 30,
	QueueTTL: 2 * time.Second, MessageTTLs: [2]time.Duration{2 * time.Second, 2 * time.Second},
	Delay: 1500 * time.Millisecond, Lease: time.Second, Retry: 300 * time.Millisecond, Retention: 4 * time.Second,
}

// randomValues gives the messages one TTL that is shorter than the queue's, and one that may be longer.
func randomValues(rng *rand.Rand) values {
	return values{
		Length:       5 + rng.IntN(20),
		Bytes:        800 + rng.IntN(2000),
		Failures:     1 + rng.IntN(3),
		Rate:         16 + rng.IntN(24),
		Stored:       6<<10 + rng.IntN(6<<10),
		QueueTTL:     1500*time.Millisecond + upTo(rng, 2*time.Second),
		MessageTTLs:  [2]time.Duration{time.Second, time.Duration(2+rng.IntN(4)) * time.Second},
		Delay:        500*time.Millisecond + upTo(rng, 2*time.Second),
		Lease:        time.Second + upTo(rng, 500*time.Millisecond),
		Retry:        100*time.Millisecond + upTo(rng, 600*time.Millisecond),
		Retention:    time.Duration(3+rng.IntN(4)) * time.Second,
		DeliveryRate: 30 + rng.IntN(40),
	}
}

// withRandomValues draws the values of each lane from the seed.
func (s scenario) withRandomValues() scenario {
	s.Values = map[string]values{}
	for name := range s.Lanes {
		s.Values[name] = randomValues(s.random("values", name))
	}
	return s
}
