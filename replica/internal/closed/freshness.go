package closed

import (
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	// staleAgeMax is the age of the writes that a stale read may miss, on a small node with near peers.
	staleAgeMax = 2 * time.Second
	// cutOffTicks without an answer of the oracle lift that bound. Ticks are counted, so a pause of the process is no
	// reason to serve an old state.
	cutOffTicks = 3
	// rejoinTime is how long the replicas of a node that returns may take to find their leaders, or their removal.
	rejoinTime = 5 * time.Second
)

// freshness knows which revision a stale read must reach. A node's replicas cannot tell: one that hears nothing looks
// like one whose shard is idle. So the tracker asks the oracle at each tick. It is safe for concurrent use.
type freshness struct {
	mu          sync.Mutex
	samples     []newestSample // in order of time
	ageMax      time.Duration
	silentTicks int
	returnedAt  time.Duration // of the first sample after a time without any
}

// newestSample says that no write which was acknowledged before a time is above a revision.
type newestSample struct {
	askedAt  time.Duration
	revision shard.Revision
}

func (f *freshness) tick(now, ageMax time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ageMax = ageMax
	f.silentTicks++
	f.samples = slices.DeleteFunc(f.samples, func(s newestSample) bool { return now-s.askedAt > ageMax })
}

func (f *freshness) add(s newestSample) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.silentTicks = 0
	if len(f.samples) == 0 {
		f.returnedAt = s.askedAt
	}
	if n := len(f.samples); n == 0 || f.samples[n-1].askedAt < s.askedAt {
		f.samples = append(f.samples, s)
	}
}

// Requirement is what a stale read must reach. The zero value is that of a node which is cut off.
type Requirement struct {
	Revision  shard.Revision // of the oldest sample that is recent enough
	Rejoining bool           // it also holds for replicas that know no leader
}

// Required returns what a stale read must reach now. known is false for a moment after a start or a pause.
func (t *Tracker) Required() (_ Requirement, known bool) {
	return t.freshness.required(t.cfg.Env.Now())
}

func (f *freshness) required(now time.Duration) (_ Requirement, known bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.silentTicks >= cutOffTicks {
		return Requirement{}, true
	}
	for _, s := range f.samples {
		if now-s.askedAt <= f.ageMax {
			return Requirement{s.revision, now-f.returnedAt < rejoinTime}, true
		}
	}
	return Requirement{}, false
}
