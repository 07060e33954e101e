package sim

import (
	"cmp"
	"testing"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

func TestWatchVerdicts(t *testing.T) {
	m := newModel()
	m.write("\x02b", version{revision: 2, found: true, value: "1"})
	m.writeMarker("\x02b", 3)
	m.write("\x02a", version{revision: 4}) // deletes nothing
	m.write("\x02b", version{revision: 6})
	put := shard.Event{EventPosition: shard.EventPosition{Revision: 2, Key: []byte("\x02b")}, KeyMeta: shard.KeyMeta{CreateRevision: 2, Version: 1}, Value: []byte("1")}
	deleted := shard.Event{EventPosition: shard.EventPosition{Revision: 6, Key: put.Key}, Previous: &put}
	options := router.WatchOptions{Span: shard.UserSpan(), Flags: shard.WatchPrevious}
	for _, c := range []struct {
		events []shard.Event
		closed shard.Revision
		want   string
	}{
		{[]shard.Event{put}, 5, ""},
		{[]shard.Event{put}, 6, "misses"},
		{[]shard.Event{deleted, put}, 6, "misses"},
		{[]shard.Event{put, deleted}, 5, "too many"},
		{[]shard.Event{put, put, deleted}, 6, "too many"},
		{[]shard.Event{put, {EventPosition: deleted.EventPosition}}, 6, "instead of"},
	} {
		verdict(t, (&watchHistory{options: options}).deliver(m, c.events, c.closed), c.want)
	}
	h := watchHistory{options: options}
	verdict(t, h.deliver(m, []shard.Event{put, deleted}, 6), "")
	verdict(t, h.deliver(m, nil, 5), "goes back")
	verdict(t, h.checkWhole(m), "")
	m.write("\x02a", version{revision: 5, found: true})
	verdict(t, h.checkWhole(m), "misses")
}

func TestFragmentVerdicts(t *testing.T) {
	m := newModel()
	for _, key := range []string{"\x02a", "\x02b", "\x02c"} {
		m.write(key, version{revision: 2, found: true})
	}
	options := router.WatchOptions{Span: shard.UserSpan(), Fragments: true}
	all := m.events(&options, 0, 2)
	for _, c := range []struct {
		fragment, rest []shard.Event
		want           string
	}{
		{all[:1], all[1:], ""},
		{all[:2], all[1:], "too many"},
		{all[:1], all[2:], "misses"},
		{all[1:2], all[2:], "misses"},
	} {
		h := watchHistory{options: options}
		verdict(t, cmp.Or(h.deliver(m, c.fragment, 1), h.checkWhole(m), h.deliver(m, c.rest, 2), h.checkWhole(m)), c.want)
	}
	options.Fragments = false
	verdict(t, (&watchHistory{options: options}).deliver(m, all[:1], 1), "too many")
}
