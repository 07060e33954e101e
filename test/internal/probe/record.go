package probe

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// Call is a kind of service.
type Call int

// The calls of a Probe.
const (
	Put    Call = iota
	List        // of all prefixes
	Event       // of a put, in a watch of all prefixes
	Revoke      // a lease is granted, gets a key, and is revoked
	Expiry      // a lease is granted, gets a key, and the key is gone after its time
	Calls       // their number
)

func (c Call) String() string {
	return [Calls]string{"put", "list", "watch event", "revoke", "expiry"}[c]
}

// series is a call that is counted by itself.
type series struct {
	call   Call
	prefix int // of a Put or an Event
}

// success is a call that was served.
type success struct{ began, ended time.Time }

// record has the results of all calls. It grows with the time that a Probe runs.
type record struct {
	all []series

	mu        sync.Mutex
	successes map[series][]success
	lastError map[series]error
}

func newRecord(prefixes int) record {
	all := []series{{call: List}, {call: Revoke}, {call: Expiry}}
	for i := range prefixes {
		all = append(all, series{Put, i}, series{Event, i})
	}
	return record{all: all, successes: map[series][]success{}, lastError: map[series]error{}}
}

func (r *record) note(s series, began, ended time.Time, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.lastError[s] = err
		return
	}
	r.successes[s] = append(r.successes[s], success{began, ended})
}

// Outages returns, for each call, the longest time from begin to end in which it had no success.
func (r *record) Outages(begin, end time.Time) (outages [Calls]time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.all {
		last := begin
		for _, served := range r.successes[s] {
			if served.ended.After(last) && served.ended.Before(end) {
				outages[s.call], last = max(outages[s.call], served.ended.Sub(last)), served.ended
			}
		}
		outages[s.call] = max(outages[s.call], end.Sub(last))
	}
	return outages
}

// Missing returns an error that names the calls of which none has begun after a time and has succeeded, or nil.
func (r *record) Missing(since time.Time) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	var missing []string
	for _, s := range r.all {
		if slices.ContainsFunc(r.successes[s], func(served success) bool { return served.began.After(since) }) {
			continue
		}
		text := "no " + s.call.String()
		if s.call == Put || s.call == Event {
			text += fmt.Sprintf(" of prefix %d", s.prefix)
		}
		if err := r.lastError[s]; err != nil {
			text += fmt.Sprintf(" (%v)", err)
		}
		missing = append(missing, text)
	}
	if missing == nil {
		return nil
	}
	return errors.New(strings.Join(missing, ", "))
}
