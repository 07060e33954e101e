package main

import (
	"testing"

	"github.com/kiloraft/kiloraft/client"
)

func TestMirrorFindsWrongEvents(t *testing.T) {
	put := func(key string, r client.Revision, version uint64, previous *client.Event) client.Event {
		return client.Event{KeyValue: client.KeyValue{Key: []byte(key), Revision: r, KeyMeta: client.KeyMeta{Version: version}}, Previous: previous}
	}
	first, other := put("a", 2, 1, nil), put("b", 4, 1, nil)
	second := put("a", 3, 2, &first)
	for name, events := range map[string][]client.Event{
		"right": {second, other}, "repeated": {second, second}, "swapped": {other, second}, "divided revision": {put("b", 2, 1, nil)},
		"missed put": {put("a", 5, 3, &second)}, "missed delete": {put("a", 5, 1, nil)}, "not closed": {put("b", 10, 1, nil)},
	} {
		var m mirror
		if err := m.apply(client.WatchResponse{Events: []client.Event{first}, Revision: 2}); err != nil {
			t.Fatal(err)
		}
		if err := m.apply(client.WatchResponse{Events: events, Revision: 9}); (err == nil) != (name == "right") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
