package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/client"
)

// TTLClient is what Config.TTL needs of the client of another store.
type TTLClient interface {
	// PutWithTTL writes a key that lives for at least ttl from the start of the call.
	PutWithTTL(ctx context.Context, key, value []byte, ttl time.Duration) error
}

type libraryTTL struct{ *client.Client }

func (l libraryTTL) PutWithTTL(ctx context.Context, key, value []byte, ttl time.Duration) error {
	_, err := l.Put(ctx, key, value, client.WithTTL(ttl))
	return err
}

// ttlClient returns nil if a client cannot give a key a TTL.
func ttlClient(store Client) TTLClient {
	if c, ok := store.(*client.Client); ok {
		return libraryTTL{c}
	}
	c, _ := store.(TTLClient)
	return c
}

// ExpiryFigures describe how the keys of the measured puts have expired. They are estimates from a sample.
type ExpiryFigures struct {
	TTLSeconds float64 `json:"ttl_seconds"`
	Samples    uint64  `json:"samples"`
	// Lateness counts from the TTL after the start of a put until a get does not find the key.
	Lateness Latency `json:"lateness_ms"`
	// Backlog is the mean number of keys that were past their TTL, in each tenth of the measured phase.
	Backlog [backlogPeriods]uint64 `json:"backlog"`
}

const (
	ttlMax         = time.Hour // the run waits for its last keys
	backlogPeriods = 10
	sampleInterval = 100 * time.Millisecond
	// A sampled key is first read pollInterval before its TTL is over. It is read again after that interval, or after a
	// tenth of its lateness if that is longer.
	pollInterval = 100 * time.Millisecond
)

// expiry follows a sample of the keys with gets. A watch of all keys would double the load that is measured.
type expiry struct {
	config   *Config
	schedule *schedule
	reader   Client
	writer   TTLClient
	lastKey  atomic.Uint64

	ctx       context.Context
	cancel    context.CancelFunc
	following sync.WaitGroup
	lateness  Histogram

	mu        sync.Mutex
	unsampled int // puts since the last sample
	sampledAt time.Time
	expiredAt time.Time // of the sample that has expired last
	backlog   [backlogPeriods]float64
	failures  []error
}

// sample is a key that stands for the puts since the last one.
type sample struct {
	key      []byte
	due      time.Time
	puts     int
	measured bool
}

// startExpiry prepares a run with a TTL. The caller calls stop.
func startExpiry(ctx context.Context, store Client, c *Config, s *schedule) *expiry {
	e := &expiry{config: c, schedule: s, reader: store, writer: ttlClient(store)}
	e.lastKey.Store(rand.Uint64()) // not from the seed: a put of another run would renew the key
	e.ctx, e.cancel = context.WithCancel(ctx)
	return e
}

func (e *expiry) stop() {
	e.cancel()
	e.following.Wait()
}

// putWithTTL writes a new key, and follows it if a sample is due.
func (o *executor) putWithTTL(ctx context.Context) outcome {
	e := o.expiry
	number := e.lastKey.Add(1)
	key, began := o.keys[0].key(number), time.Now()
	if err := e.writer.PutWithTTL(ctx, key, o.values.pick(o.rand), o.config.TTL); err != nil {
		return outcome{kind: OpPut, err: err}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.unsampled++
	if began.Sub(e.sampledAt) >= sampleInterval {
		s := sample{key: append([]byte(nil), key...), due: began.Add(o.config.TTL), puts: e.unsampled,
			measured: !time.Now().Before(e.schedule.measureStart)}
		e.unsampled, e.sampledAt = 0, began
		e.following.Go(func() { e.follow(s) })
	}
	return outcome{kind: OpPut, key: number}
}

// follow reads a key until it is gone.
func (e *expiry) follow(s sample) {
	pause := time.Until(s.due) - pollInterval
	for Sleep(e.ctx, pause) {
		ctx, cancel := context.WithTimeout(e.ctx, e.config.Timeout)
		_, err := e.reader.Get(ctx, s.key)
		cancel()
		late := time.Since(s.due)
		switch gone := errors.Is(err, client.ErrNotFound); {
		case gone && late < 0:
			e.record(s, 0, fmt.Errorf("a key was deleted %v before its TTL expired", -late))
			return
		case gone:
			e.record(s, late, nil)
			return
		case e.isStuck():
			e.record(s, late, errors.Join(errors.New("keys have stopped expiring; to wait, raise --timeout"), err))
			return
		}
		pause = max(pollInterval, min(late, e.config.Timeout)/10)
	}
}

// isStuck reports whether all keys are due, by the promise of client.WithTTL, and none has expired for the timeout.
func (e *expiry) isStuck() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	allDue := e.schedule.end.Add(e.config.TTL + max(2*time.Second, e.config.TTL/50))
	return min(time.Since(allDue), time.Since(e.expiredAt)) > e.config.Timeout
}

func (e *expiry) record(s sample, late time.Duration, err error) {
	if s.measured {
		e.lateness.Record(late)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if err != nil {
		e.failures = append(e.failures, err)
	} else {
		e.expiredAt = time.Now()
	}
	period := max(e.config.Duration/backlogPeriods, 1)
	for i := range e.backlog {
		due := s.due.Sub(e.schedule.measureStart) - time.Duration(i)*period // since the start of this period
		overlap := max(min(due+late, period)-max(due, 0), 0)
		e.backlog[i] += float64(s.puts) * float64(overlap) / float64(period)
	}
}

// finishExpiry waits for the last samples. A key that has gone early, or never, is an error of the run.
func (r *run) finishExpiry() *ExpiryFigures {
	e := r.expiry
	if e == nil {
		return nil
	}
	e.following.Wait()
	for _, err := range e.failures {
		r.records.fail(1, err)
	}
	f := &ExpiryFigures{TTLSeconds: r.config.TTL.Seconds()}
	f.Samples, f.Lateness = e.lateness.Summary()
	for i, keys := range e.backlog {
		f.Backlog[i] = uint64(keys + 0.5)
	}
	return f
}
