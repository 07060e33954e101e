package catalog

import (
	"testing"

	"github.com/kiloraft/kiloraft/meta/crossing"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfCrossingsKey(t *testing.T) {
	s := goldentest.NewSamples(t, "v14_crossings_key", *update)
	s.Bytes("key", crossingsKey())
	s.Check()
}

func TestALateWriteDoesNotReplaceTheCrossings(t *testing.T) {
	h := newFixture(t)
	var empty crossing.Record
	joined := empty.With(crossing.Change{Join: []shard.Span{shard.UserSpan()}})
	for _, next := range []crossing.Record{joined, empty} {
		got, err := await(h, func(done func(crossing.Record, error)) { h.ReplaceCrossings(empty, next, done) })
		if !got.Equal(joined) || err != nil {
			t.Errorf("after writing %v: %v, %v", next, got, err)
		}
	}
}
