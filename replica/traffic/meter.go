package traffic

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/replica/splitkey"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// SampleSize bounds the reads whose keys are kept between two calls of TakeSample, and again the writes.
	SampleSize = 2048
	// KeyBytesMax is how much of a full key is kept. Keys that differ only after that count as one.
	KeyBytesMax = 128
)

// Meter measures the traffic of a node. The zero value is ready, and samples no keys. It is safe for concurrent use.
type Meter struct {
	Reads, Writes Requests
}

// Of returns the requests among which a command counts, or nil if it does not count.
func (m *Meter) Of(c *shard.Command) *Requests {
	switch c.Kind {
	case shard.KindGet, shard.KindScan, shard.KindHistory:
		if !c.System() {
			return &m.Reads
		}
	case shard.KindPut, shard.KindDelete, shard.KindDeleteRange, shard.KindRestore:
		if !c.System() {
			return &m.Writes
		}
	case shard.KindBatch:
		if c.MayWrite() {
			return &m.Writes
		}
		return &m.Reads
	}
	return nil
}

// Refused counts a command that was not accepted, if the cluster is at fault. Otherwise the command may be malformed.
func (m *Meter) Refused(c *shard.Command, err error) {
	if isFault(err) {
		m.Of(c).Failed(err)
	}
}

// Requests counts either reads or writes.
type Requests struct {
	buckets     [Buckets]atomic.Uint64
	nanoseconds atomic.Uint64
	errors      atomic.Uint64
	sampler     atomic.Pointer[splitkey.Sampler] // nil before StartSampling
	batches     atomic.Uint64                    // that were sampled
}

// Counts are the totals of Requests since the start.
type Counts struct {
	Served  [Buckets]uint64 // by latency
	Seconds float64         // the sum of these latencies
	Errors  uint64
}

// Counts returns the current totals.
func (r *Requests) Counts() (c Counts) {
	for i := range c.Served {
		c.Served[i] = r.buckets[i].Load()
	}
	c.Seconds, c.Errors = float64(r.nanoseconds.Load())/1e9, r.errors.Load()
	return c
}

// Total returns the number of requests that were served, and the sum of their latencies.
func (r *Requests) Total() (served uint64, took time.Duration) {
	for i := range r.buckets {
		served += r.buckets[i].Load()
	}
	return served, time.Duration(r.nanoseconds.Load())
}

// Served counts a request that has succeeded. If it returns true, the caller must pass the request to Sample or SampleKey.
func (r *Requests) Served(took time.Duration) (sample bool) {
	r.buckets[BucketOf(took)].Add(1)
	r.nanoseconds.Add(uint64(max(took, 0)))
	s := r.sampler.Load()
	return s != nil && s.ShouldSample()
}

// Failed counts an attempt that has failed, if the cluster is at fault. A nil r counts nothing.
func (r *Requests) Failed(err error) {
	if r != nil && isFault(err) {
		r.errors.Add(1)
	}
}

var faults = []error{shard.ErrDropped, shard.ErrUndetermined, shard.ErrUnavailable, shard.ErrStopped, shard.ErrNoRevision}

// isFault is false for a redirection, for a mistake of the caller, and for a refusal by a tenant's limit, which only wraps ErrBusy.
func isFault(err error) bool {
	switch e := err.(type) {
	case *shard.NotLeaderError:
		return e.Leader.Node == 0
	case *shard.DiskFullError, *shard.InternalError:
		return true
	}
	return err == shard.ErrBusy || slices.ContainsFunc(faults, func(fault error) bool { return errors.Is(err, fault) })
}

// StartSampling begins to sample keys.
func (r *Requests) StartSampling(seed uint64) {
	r.sampler.Store(splitkey.NewSamplerOf(SampleSize, seed))
}

// TakeSample returns a uniform sample of the requests that were served since the last call. The next sample reuses the memory of spare.
func (r *Requests) TakeSample(spare []splitkey.Access) []splitkey.Access {
	return r.sampler.Load().NextWindow(spare)
}

// SampleKey samples a request for one key.
func (r *Requests) SampleKey(key []byte) { r.sampler.Load().Add(CutKey(key), nil) }

// Sample samples any request; resume is where the next page of a scan begins.
func (r *Requests) Sample(c *shard.Command, resume []byte) {
	var start, end []byte
	if c.Kind == shard.KindBatch {
		start, end = r.pickOperation(c)
	} else {
		start, end = splitkey.AccessedKeys(c, resume)
	}
	r.sampler.Load().Add(CutKey(start), CutKey(end))
}

// pickOperation returns the keys of a pseudo-random operation of a batch: of a write, if it has any. The range from its first key to
// its last would show load on all the keys between them.
func (r *Requests) pickOperation(c *shard.Command) (start, end []byte) {
	random, writes := r.batches.Add(1)*0x9e3779b97f4a7c15>>32, c.MayWrite()
	candidates := func(yield func(*shard.BatchOp) bool) {
		for _, ops := range [...][]shard.BatchOp{c.Then, c.Else} {
			for i := range ops {
				if ops[i].IsWrite() == writes && !yield(&ops[i]) {
					return
				}
			}
		}
	}
	var count uint64
	for range candidates {
		count++
	}
	skip := random * count >> 32
	for op := range candidates {
		if skip == 0 {
			return op.Key, op.End
		}
		skip--
	}
	return c.RoutingKey(), nil // it only compares
}

// CutKey returns the part of a full key that is kept.
func CutKey(key []byte) []byte { return key[:min(len(key), KeyBytesMax)] }
