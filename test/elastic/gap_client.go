package main

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// span is the user keys from start to end. An empty end is unbounded.
type span struct{ start, end []byte }

func (s span) contains(key []byte) bool {
	return bytes.Compare(s.start, key) <= 0 && (len(s.end) == 0 || bytes.Compare(key, s.end) < 0)
}

// gapWatch measures the longest time in which no operation on a span was answered.
type gapWatch struct {
	span
	last    time.Time
	longest time.Duration
	ended   bool
}

func (g *gapWatch) answered(now time.Time) {
	g.longest = max(g.longest, now.Sub(g.last))
	g.last = now
}

// gapClient is a client that measures the gaps between answers.
type gapClient struct {
	*client.Client

	mu      sync.Mutex
	watches []*gapWatch
}

// watch starts to measure the gaps of a span. The time until the first answer counts.
func (w *gapClient) watch(s span) *gapWatch {
	w.mu.Lock()
	defer w.mu.Unlock()
	g := &gapWatch{span: s, last: time.Now()}
	w.watches = append(w.watches, g)
	return g
}

// end ends a watch, unless endAll has done so, and returns the longest gap. The time since the last
// answer counts.
func (w *gapClient) end(g *gapWatch) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !g.ended {
		g.ended = true
		g.answered(time.Now())
		w.watches = slices.DeleteFunc(w.watches, func(o *gapWatch) bool { return o == g })
	}
	return g.longest
}

// endAll ends all watches, because the load has ended.
func (w *gapClient) endAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	for _, g := range w.watches {
		g.ended = true
		g.answered(now)
	}
	w.watches = nil
}

func (w *gapClient) answered(key []byte, err error) {
	if err != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.watches) == 0 {
		return
	}
	now := time.Now()
	for _, g := range w.watches {
		if g.contains(key) {
			g.answered(now)
		}
	}
}

// Get is client.Client.Get.
func (w *gapClient) Get(ctx context.Context, key []byte, opts ...client.CallOption) (client.KeyValue, error) {
	kv, err := w.Client.Get(ctx, key, opts...)
	w.answered(key, err)
	return kv, err
}

// Put is client.Client.Put.
func (w *gapClient) Put(ctx context.Context, key, value []byte, opts ...client.CallOption) (shard.Revision, error) {
	r, err := w.Client.Put(ctx, key, value, opts...)
	w.answered(key, err)
	return r, err
}
