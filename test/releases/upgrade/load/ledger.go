package main

import (
	"fmt"
	"maps"
	"sync"
)

// ledger has the writes that were acknowledged, and the events that the watch has delivered. In the end they
// must be the same. It is safe for concurrent use.
type ledger struct {
	mu           sync.Mutex
	acknowledged map[write]bool
	observed     map[write]bool
	revision     int64 // of the last event
}

// write is a put, or a delete if it has no value.
type write struct {
	key string
	version
}

func (l *ledger) acknowledge(key string, v version) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.acknowledged == nil {
		l.acknowledged = map[write]bool{}
	}
	l.acknowledged[write{key, v}] = true
}

// observe records an event. It returns an error if the event is repeated or out of order.
func (l *ledger) observe(key string, v version) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.observed == nil {
		l.observed = map[write]bool{}
	}
	w := write{key, v}
	if l.observed[w] || v.revision < l.revision {
		return fmt.Errorf("the event %v is repeated or out of order: the last one had revision %d", w, l.revision)
	}
	l.observed[w], l.revision = true, v.revision
	return nil
}

func (l *ledger) events() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.observed)
}

func (l *ledger) reached(revision int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.revision >= revision
}

// compareEvents also finds a write that took effect twice: one of its events has a revision that no caller got.
func (l *ledger) compareEvents() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for w := range l.acknowledged {
		if !l.observed[w] {
			return fmt.Errorf("the watch has missed %v", w)
		}
	}
	for w := range l.observed {
		if !l.acknowledged[w] {
			return fmt.Errorf("the watch has delivered %v, which was never acknowledged", w)
		}
	}
	return nil
}

// compareKeys returns an error unless stored has exactly the last acknowledged value of each key.
func (l *ledger) compareKeys(stored map[string]version) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	want := map[string]version{}
	for w := range l.acknowledged {
		if w.revision > want[w.key].revision {
			want[w.key] = w.version
		}
	}
	maps.DeleteFunc(want, func(_ string, v version) bool { return v.value == "" })
	for key, v := range want {
		if stored[key] != v {
			return fmt.Errorf("%s was acknowledged as %v, and the cluster has %v", key, v, stored[key])
		}
	}
	if len(stored) != len(want) {
		return fmt.Errorf("the cluster has %d keys, and the acknowledged writes leave %d", len(stored), len(want))
	}
	return nil
}
