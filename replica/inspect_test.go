package replica

import (
	"errors"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

func TestInspectKey(t *testing.T) {
	h, _, g := newTestShard(t)
	h.write(g, "\x02k", "one")
	h.write(g, "\x02k", "three")
	h.do(g, del("\x02k"))
	g.setGCThreshold(t, 2)
	i, err := h.store.InspectKey([]byte("\x02k"))
	if err != nil || i.Shard != 7 || i.Replica != 1 || !i.Leading || i.GCThreshold != 2 || i.LastRevision != 3 || i.Applied != 14 {
		t.Errorf("%+v, %v", i, err)
	}
	want := []storage.Version{
		{Revision: 3, Header: storage.VersionHeader{Op: shard.OpID{Session: 1, Sequence: 1}, Tombstone: true, KeyMeta: shard.KeyMeta{Version: 1}}},
		{Revision: 2, Header: storage.VersionHeader{Op: shard.OpID{Session: 1, Sequence: 1}, KeyMeta: shard.KeyMeta{CreateRevision: 1, Version: 2}}, Bytes: 5},
		{Revision: 1, Header: storage.VersionHeader{Op: shard.OpID{Session: 1, Sequence: 1}, KeyMeta: shard.KeyMeta{CreateRevision: 1, Version: 1}}, Bytes: 3},
	}
	if !slices.Equal(i.Versions, want) {
		t.Errorf("%+v", i.Versions)
	}
	g.follow()
	if i, err := h.store.InspectKey([]byte("\x02l")); err != nil || i.Leading || len(i.Versions) != 0 {
		t.Errorf("%+v, %v", i, err)
	}
	for key, want := range map[string]string{ //order-free: each is checked on its own
		"": "invalid key", "\x02": "invalid key", "\x01k": "invalid key", "\x02z": "wrong shard 0 []",
	} {
		if _, err := h.store.InspectKey([]byte(key)); describe(err) != want {
			t.Errorf("%q: %v", key, err)
		}
	}
	g.machine.InstallBegin()
	if _, err := h.store.InspectKey([]byte("\x02k")); !errors.Is(err, shard.ErrUnavailable) {
		t.Error(err)
	}
	g.machine.InstallEnd(nil)
	h.store.openView = func() view { return brokenView{} }
	var internal *shard.InternalError
	if _, err := h.store.InspectKey([]byte("\x02k")); !errors.As(err, &internal) {
		t.Error(err)
	}
}
