package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func (h *programRun) watch(o client.WatchOptions) *client.Watcher {
	h.t.Helper()
	ctx, cancel := context.WithTimeout(h.t.Context(), time.Minute)
	h.t.Cleanup(cancel)
	w, err := h.Watch(ctx, o)
	if err != nil {
		h.t.Fatal(err)
	}
	return w
}

// eventsUntilNow returns a watcher's events up to the newest revision.
func (h *programRun) eventsUntilNow(w *client.Watcher) (events []client.Event) {
	h.t.Helper()
	newest, err := w.RequestProgress(h.t.Context())
	for res := (client.WatchResponse{}); err == nil && res.Revision < newest; {
		before := res.Revision
		if res, err = w.Next(); len(res.Events) > 0 && (res.Events[0].Revision <= before || res.Events[len(res.Events)-1].Revision > res.Revision) {
			h.t.Fatalf("a response has events outside of (%d, %d]", before, res.Revision)
		}
		events = append(events, res.Events...)
	}
	if err != nil {
		h.t.Fatal(err)
	}
	return events
}

func (h *programRun) commit(ops ...client.BatchOp) {
	h.t.Helper()
	if _, err := h.Batch(h.t.Context(), client.BatchRequest{Then: ops}); err != nil {
		h.t.Fatal(err)
	}
}

// TestWatchOptions: a watch delivers the same whether it sees the writes happen or reads them from the disk.
func TestWatchOptions(t *testing.T) {
	h := openWithShards(t, 16)
	a, z := []byte("a"), []byte("z")
	for _, tc := range []struct {
		options client.WatchOptions
		want    string
	}{
		{client.WatchOptions{}, "[a=1#1 z=1#1 a=2#2 -a a=3#1 -a -z]"},
		{client.WatchOptions{BufferBytes: 1, Previous: true}, "[a=1#1 z=1#1 a=2#2<1 -a<2 a=3#1 -a<3 -z<1]"},
		{client.WatchOptions{Key: z}, "[z=1#1 -z]"},
		{client.WatchOptions{End: z, NoDeletes: true}, "[a=1#1 a=2#2 a=3#1]"},
		{client.WatchOptions{Start: a, NoPuts: true}, "[-a -a -z]"},
	} {
		w := h.watch(tc.options)
		h.commit(client.PutOp(z, []byte("1")), client.PutOp(a, []byte("1")))
		h.commit(client.PutOp(a, []byte("2")))
		h.commit(client.DeleteOp(a))
		h.commit(client.DeleteOp(a)) // is no event
		h.commit(client.PutOp(a, []byte("3")))
		h.commit(client.DeleteOp(z), client.DeleteOp(a))
		check := func(w *client.Watcher) {
			defer w.Close()
			var got []string
			for _, e := range h.eventsUntilNow(w) {
				text := fmt.Sprintf("%s=%s#%d", e.Key, e.Value, e.Version)
				if e.Deleted {
					text = "-" + string(e.Key)
				}
				if e.Previous != nil {
					text += "<" + string(e.Previous.Value)
				}
				got = append(got, text)
			}
			if fmt.Sprint(got) != tc.want {
				t.Errorf("%+v: %v, want %s", tc.options, got, tc.want)
			}
		}
		check(w)
		tc.options.From = w.From()
		check(h.watch(tc.options))
	}

	if res, err := h.watch(client.WatchOptions{ProgressInterval: time.Millisecond}).Next(); err != nil || len(res.Events) > 0 || res.Revision == 0 {
		t.Errorf("progress by itself: %+v, %v", res, err)
	}

	future := h.watch(client.WatchOptions{From: h.watch(client.WatchOptions{}).From() + 1})
	h.commit(client.PutOp(a, nil))
	h.commit(client.PutOp(z, nil))
	if got := h.eventsUntilNow(future); len(got) != 1 || !bytes.Equal(got[0].Key, z) {
		t.Errorf("from the future: %+v", got)
	}

	for _, o := range []client.WatchOptions{{Start: a, End: a}, {Start: z, End: a}, {Key: []byte{}}, {Key: a, End: z}, {From: 1 << 63}} {
		if _, err := h.Watch(t.Context(), o); !errors.As(err, new(*client.InvalidError)) {
			t.Errorf("%+v: %v", o, err)
		}
	}

	go func() { _ = h.Close() }()
	if _, err := future.Next(); !errors.Is(err, client.ErrClosed) {
		t.Errorf("after the client was closed: %v", err)
	}
}

// TestWatchOfLargestValues has an event with two values of the largest size, and a revision that fits no frame.
func TestWatchOfLargestValues(t *testing.T) {
	cputest.Long(t)
	h := openWithShards(t, 1)
	w, value := h.watch(client.WatchOptions{Previous: true}), make([]byte, client.ValueBytesMax)
	var deletes []client.BatchOp
	for _, b := range []byte("aabc") {
		key := bytes.Repeat([]byte{b}, client.KeyBytesMax)
		h.commit(client.PutOp(key, value))
		deletes = append(deletes, client.DeleteOp(key))
	}
	h.commit(deletes[1:]...)
	var values []int
	for _, e := range h.eventsUntilNow(w) {
		n := len(e.Value)
		if e.Previous != nil {
			n += len(e.Previous.Value)
		}
		values = append(values, n/len(value))
	}
	if want := []int{1, 2, 1, 1, 1, 1, 1}; !slices.Equal(values, want) {
		t.Errorf("the events have %v values, want %v", values, want)
	}
}

// TestManyWatchesOfOneLargeValue: the watches of one client have more credit together than its stream may queue.
func TestManyWatchesOfOneLargeValue(t *testing.T) {
	cputest.Long(t)
	h := openWithShards(t, 1)
	var watchers []*client.Watcher
	for range 200 {
		w := h.watch(client.WatchOptions{})
		watchers = append(watchers, w)
	}
	h.commit(client.PutOp([]byte("a"), make([]byte, 1<<20)))
	for _, w := range watchers {
		if n := len(h.eventsUntilNow(w)); n != 1 {
			t.Fatalf("%d events", n)
		}
	}
	if s := h.Router().Stats(); s.RetriesBusy+s.ConnectionsLost > 0 {
		t.Errorf("the stream has overflowed: %+v", s)
	}
}
