package replica

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestRevisionsFromBeforeAnImport(t *testing.T) {
	const last, restored = 10, 1000
	for _, c := range []struct {
		kind     shard.Kind
		revision shard.Revision
		known    bool
		want     error
	}{
		{shard.KindGet, last - 1, true, shard.ErrCompacted},
		{shard.KindWatch, last - 1, true, shard.ErrCompacted},
		{shard.KindWatch, last + 1, true, shard.ErrCompacted},
		{shard.KindScan, last, true, nil},
		{shard.KindWatch, last, true, nil},
		{shard.KindWatch, restored - 1, true, nil},
		{shard.KindGet, last - 1, false, shard.ErrBusy},
		{shard.KindWatch, last - 1, false, shard.ErrBusy},
		{shard.KindGet, 0, false, nil},
		{shard.KindScan, last, false, nil},
		{shard.KindGet, restored, false, nil},
	} {
		h := newTestStore(t, func(cfg *Config) {
			cfg.Cutoffs = func() (Cutoffs, bool) { return Cutoffs{Requested: restored, Restored: restored}, c.known }
		})
		r, _ := h.addShard(7, "\x02b", "\x02m")
		r.lastRevision.Store(last)
		if err := h.store.checkCutoff(r, &shard.Command{Kind: c.kind, Revision: c.revision}); !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
