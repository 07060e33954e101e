package bench

import (
	"bytes"
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// watchedStore answers a put after 10 ms, and sends its event after eventDelay.
type watchedStore struct {
	Client
	eventDelay  time.Duration
	extraCopies int // of the event of revision 20

	mu       sync.Mutex
	revision shard.Revision
	watches  map[chan shard.Revision][]byte
}

func (s *watchedStore) Put(_ context.Context, key, _ []byte, _ ...client.CallOption) (shard.Revision, error) {
	s.revision++
	r, copies := s.revision, 1
	if r == 20 {
		copies += s.extraCopies
	}
	for events, watched := range s.watches {
		for i := 0; i < copies && (watched == nil || bytes.Equal(watched, key)); i++ {
			time.AfterFunc(s.eventDelay, func() { events <- r })
		}
	}
	time.Sleep(10 * time.Millisecond)
	return r, nil
}

func (s *watchedStore) OpenWatch(ctx context.Context, o client.WatchOptions) (NextEvents, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	events := make(chan shard.Revision, 1000)
	s.watches[events] = o.Key
	return func(list []shard.Revision) ([]shard.Revision, error) {
		select {
		case r := <-events:
			return append(list, r), nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}, nil
}

func TestWatch(t *testing.T) {
	for name, c := range map[string]struct {
		delayMillis, extraCopies, watchers int
		keys                               bool
		events, early                      uint64
		failure                            string
	}{
		"late events":             {delayMillis: 35, watchers: 3, events: 300},
		"early events":            {delayMillis: 4, watchers: 3, events: 300, early: 300},
		"some keys":               {delayMillis: 35, watchers: 3, keys: true, events: 30},
		"more watchers than keys": {delayMillis: 35, watchers: 13, keys: true, events: 130},
		"a lost event":            {watchers: 1, extraCopies: -1, failure: "has not reached"},
		"a repeated event":        {watchers: 1, extraCopies: 1, failure: "20 after 20"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &watchedStore{eventDelay: time.Duration(c.delayMillis) * time.Millisecond, extraCopies: c.extraCopies, watches: map[chan shard.Revision][]byte{}}
			r := mustRun(t, t.Context(), s, Config{Workload: Watch, Watchers: c.watchers, WatchKeys: c.keys, Clients: 1, Keys: 10, Distribution: Sequential,
				Warmup: 100 * time.Millisecond, Duration: time.Second, Timeout: time.Second})
			if (r.Errors > 0) != (c.failure != "") || !strings.Contains(strings.Join(r.FirstErrors, ";"), c.failure) {
				t.Errorf("%s: %d errors: %q", name, r.Errors, r.FirstErrors)
			}
			if w := r.Watch; c.failure == "" && (w.Events != c.events || w.BeforeAnswer != c.early || int(w.FromSend.P50) != c.delayMillis || int(w.FromAnswer.P50) != max(0, c.delayMillis-10)) {
				t.Errorf("%s: %+v", name, w)
			}
		})
	}
}
