package replica

import (
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

func TestWhereAPageOfHistoryEnds(t *testing.T) {
	headers := map[byte]storage.VersionHeader{
		'p': {KeyMeta: shard.KeyMeta{Version: 1}},
		'd': {Tombstone: true, KeyMeta: shard.KeyMeta{Version: 1}},
		'm': {Marker: true, ValueRevision: 1},
		'n': {Marker: true, Tombstone: true},
	}
	for _, c := range []struct {
		versions        string // a byte for each revision
		threshold, from shard.Revision
		limit           uint64
		visits          int
		want            []shard.Revision
		more            bool
	}{
		{versions: ".pmp.mp", threshold: 4, want: []shard.Revision{6, 3}, from: 3},
		{versions: ".ppmm.p", threshold: 4, want: []shard.Revision{6, 2}, from: 2},
		{versions: ".p.d..p", threshold: 3, want: []shard.Revision{6}, from: 4},
		{versions: ".p.n..p", threshold: 4, want: []shard.Revision{6}, from: 5}, // the delete was collected
		{versions: ".p.d..p", threshold: 2, limit: 2, want: []shard.Revision{6, 3}, from: 3, more: true},
		{versions: ".p.p..p", threshold: 3, limit: 2, want: []shard.Revision{6, 3}, from: 3},
		{versions: ".pmmmmp", visits: historyVisitsMax - 3, want: []shard.Revision{6}, from: 4, more: true},
	} {
		at := shard.Revision(len(c.versions) - 1)
		p := historyBuilder{command: &shard.Command{Limit: c.limit}, oldest: c.threshold, oldestDelete: c.threshold + 1,
			from: at + 1, visits: c.visits}
		for revision := at; revision > 0; revision-- {
			if h, written := headers[c.versions[revision]]; written && !p.add(revision, h, nil) {
				break
			}
		}
		var got []shard.Revision
		for _, row := range p.rows {
			got = append(got, row.Revision)
		}
		if !slices.Equal(got, c.want) || p.from != c.from || p.more != c.more || !p.ended {
			t.Errorf("%+v: %v from %d, more: %v", c, got, p.from, p.more)
		}
	}
}
