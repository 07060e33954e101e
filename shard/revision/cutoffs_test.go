package revision

import (
	"testing"

	"github.com/kiloraft/kiloraft/internal/goldentest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/replica"
)

func TestFormatOfCutoffs(t *testing.T) {
	s := goldentest.NewSamples(t, "v3_cutoffs", *update)
	s.Bytes("key of the record", CutoffsKey())
	cutoffs := replica.Cutoffs{Requested: 1 << 40, Restored: 300}
	if got, err := DecodeCutoffs(s.Bytes("record", EncodeCutoffs(cutoffs))); got != cutoffs || err != nil {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Bytes("compaction by the retention", shard.AppendCommand(nil, &shard.Command{Kind: shard.KindCompact, Revision: 300, Remove: true}))
	s.Check()
}

func FuzzDecodeCutoffs(f *testing.F) {
	f.Add(EncodeCutoffs(replica.Cutoffs{Requested: 1 << 40, Restored: 300}))
	f.Add(EncodeCutoffs(replica.Cutoffs{Requested: 1, Restored: 2}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if c, err := DecodeCutoffs(b); err == nil {
			if again, err := DecodeCutoffs(EncodeCutoffs(c)); again != c || err != nil || c.Restored > c.Requested {
				t.Errorf("%+v becomes %+v, %v", c, again, err)
			}
		}
	})
}
