package machine

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestConvertedBatchDoesNotCountVersions(t *testing.T) {
	b := newFixture(t, userState())
	defer b.close()
	b.must(versioned(5, 1, batch("", "k=1 m=1", "")))
	c := batch("", "k=2 -m -n", "")
	header := Header{Revision: 6, EpochVersion: userState().Descriptor.Epoch.Version, HasPrevious: true}
	b.must(shard.AppendCommand(AppendHeader(nil, header), &c))
	b.end()
	v := b.engine.NewView()
	defer v.Close()
	for name, want := range map[string]shard.KeyMeta{"k": {CreateRevision: 6, Version: 1}, "m": {Version: 1}, "n": {}} {
		if h, _, rev, _, err := v.VersionAt(key(name), 6); err != nil || rev != 6 || h.KeyMeta != want {
			t.Errorf("%s has %+v at %d, %v; want %+v", name, h.KeyMeta, rev, err, want)
		}
	}
}
