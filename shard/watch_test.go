package shard

import (
	"errors"
	"reflect"
	"testing"
)

func FuzzDecodeEvents(f *testing.F) {
	key := UserKey([]byte("k"))
	put := Event{EventPosition: EventPosition{7, key}, KeyMeta: KeyMeta{5, 2, 9}, Value: []byte("v")}
	want := []Event{put, {EventPosition: EventPosition{8, key}, Value: []byte{}, Previous: &put}}
	encode := func(events []Event) (b []byte) {
		for i := range events {
			b = AppendEvent(b, &events[i], WatchPrevious)
		}
		return b
	}
	const golden = "\x02\x02k\x07\x05\x02\x09\x01v\x00" + "\x02\x02k\x08\x00\x00\x00\x00\x01\x07\x05\x02\x09\x01v"
	if got := encode(want); string(got) != golden {
		f.Fatalf("events are encoded as %q", got)
	}
	for n := range len(golden) + 1 {
		f.Add([]byte(golden[:n]))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		events, err := DecodeEvents(nil, b)
		if err != nil {
			if !errors.Is(err, ErrMalformed) || len(events) > 0 || string(b) == golden {
				t.Fatalf("%v with %d events", err, len(events))
			}
			return
		}
		if again, err := DecodeEvents(nil, encode(events)); err != nil || !reflect.DeepEqual(again, events) {
			t.Fatalf("%+v becomes %+v, %v", events, again, err)
		}
	})
}
