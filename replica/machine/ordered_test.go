package machine

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// ordered returns a batch with a revision for each of the lists that | separates.
func ordered(compares, lists string) shard.Command {
	c := batch(compares, "", "")
	for offset, list := range strings.Split(lists, "|") {
		for _, o := range batchOps(list) {
			o.Offset = uint16(offset)
			c.Then = append(c.Then, o)
		}
	}
	return c
}

func TestOrderedBatch(t *testing.T) {
	runSteps(t, []step{
		{5, 1, put("e", "old"), "at 5"},
		{6, 2, ordered("e=old", "d=1 c=1|e=1|d=2|-e|e=2"), "at 6 holds" + strings.Repeat(" [ @6]", 6)},
		{10, 3, put("f", "late"), stale},
	}, func(t *testing.T, b *fixture) {
		expect(t, b, "c=1@6 d=2@8 e=2@10", 10, 7)
		v := b.engine.NewView()
		defer v.Close()
		for _, want := range []struct {
			key  string
			at   shard.Revision
			meta shard.KeyMeta
		}{
			{"d", 7, shard.KeyMeta{CreateRevision: 6, Version: 1}},
			{"d", 8, shard.KeyMeta{CreateRevision: 6, Version: 2}},
			{"e", 8, shard.KeyMeta{CreateRevision: 5, Version: 2}},
			{"e", 9, shard.KeyMeta{Version: 1}}, // the tombstone of a value
			{"e", 10, shard.KeyMeta{CreateRevision: 10, Version: 1}},
		} {
			if h, _, _, _, err := v.VersionAt(key(want.key), want.at); err != nil || h.KeyMeta != want.meta {
				t.Errorf("%s at %d: %+v, %v; want %+v", want.key, want.at, h.KeyMeta, err, want.meta)
			}
		}
	})
}

func TestOrderedBatchIsCarriedOutOnce(t *testing.T) {
	const reused = "*shard.InvalidError: "
	load, failing := ordered("-c", "c=1|d=1|c=2"), ordered("-c", "c=3|c=4")
	runSteps(t, []step{
		{5, 1, load, "at 5 holds [ @5] [ @5] [ @5]"},
		{8, 2, put("d", "2"), "at 8"},
		{9, 1, retry(load, 4), "at 5 holds [ @5] [ @5] [ @5]"},
		{9, 1, retry(ordered("-c", "c=1|d=9|c=2"), 4), reused + errOperationIDReused.Error()},
		{9, 2, retry(ordered("", "d=1|c=1|c=2|c=3|c=4|c=5|c=6|c=7|c=8|d=2"), 4), reused + errOperationIDReused.Error()},
		{9, 3, retry(failing, 4), "at 0"},
		{11, 4, remove("c"), "at 11"},
		{12, 3, retry(failing, 4), "at 0"}, // it finds its marker
	}, func(t *testing.T, b *fixture) { expect(t, b, "d=2@8", 11, 6) })
}

func TestSharesOfAnOrderedBatch(t *testing.T) {
	const own = " [ @9223372036854775807]"
	share := ordered("", "||e=1||e=2")
	carriedOut := "*shard.CarriedOutError: " + (&shard.CarriedOutError{Revision: 10}).Error()
	runSteps(t, []step{
		{5, 1, decide(1, true, ordered("", "c=1||d=1")), "at 5 holds" + own + own},
		{7, 9, put("f", "late"), stale},
		{0, 2, prepare(2, share), "at 0 holds" + own + own},
		{0, 2, resolve(2, 10, true), "at 0"},
		{0, 2, prepare(2, retry(share, 4)), carriedOut},
	}, func(t *testing.T, b *fixture) { expect(t, b, "c=1@5 d=1@7 e=2@14", 14, 4) })
}
