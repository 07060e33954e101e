package replica

import (
	"time"

	"github.com/kiloraft/kiloraft/replica/traffic"
	"github.com/kiloraft/kiloraft/shard"
)

// Traffic returns what the store's replicas have served for clients.
func (s *Store) Traffic() *traffic.Meter { return &s.traffic }

// measurement is what a request needs to count as traffic when it ends. The zero value counts nothing.
type measurement struct {
	requests *traffic.Requests
	began    time.Duration
}

// measure begins to measure a request. Like the ends below it takes what slowRequests has read of the clock, which may be 0.
func (s *Store) measure(c *shard.Command, now time.Duration) measurement {
	requests := s.traffic.Of(c)
	if requests != nil && now == 0 {
		now = s.slow.clock()
	}
	return measurement{requests, now}
}

// end counts a request, and reports whether its keys must be sampled.
func (m measurement) end(s *Store, now time.Duration, err error) (sample bool) {
	if m.requests == nil || err != nil {
		m.requests.Failed(err)
		return false
	}
	if now == 0 {
		now = s.slow.clock()
	}
	return m.requests.Served(now - m.began)
}

// endCommand is end for a request whose command is at hand.
func (m measurement) endCommand(s *Store, now time.Duration, c *shard.Command, p *shard.Response) {
	if m.end(s, now, p.Err) {
		m.requests.Sample(c, p.Result.Resume)
	}
}

func (w *write) endMeasurement(now time.Duration, err error) {
	if w.measurement.end(w.r.store, now, err) {
		w.sample()
	}
}

func (w *write) sample() {
	switch requests := w.measurement.requests; {
	case w.transaction != nil: // w.command has become a command of the transaction
		requests.Sample(&w.transaction.batch, nil)
	case w.key != nil:
		requests.SampleKey(w.key)
	default:
		var c shard.Command
		_ = shard.DecodeCommand(w.command, &c) // it was decoded when it arrived
		requests.Sample(&c, nil)
	}
}

// refuse is fail for a command that may count as traffic.
func (s *Store) refuse(id uint64, c *shard.Command, err error, reply func(shard.Response)) {
	s.traffic.Refused(c, err)
	s.fail(id, err, reply)
}
