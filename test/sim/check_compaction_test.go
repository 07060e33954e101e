package sim

import (
	"testing"

	"github.com/kiloraft/kiloraft/replica/revision"
	"github.com/kiloraft/kiloraft/shard"
)

func TestOracleAndReadVerdicts(t *testing.T) {
	answer := func(newest, compacted shard.Revision) func(*Checker) {
		return func(ck *Checker) {
			res := shard.Revisions{Newest: newest, Compacted: compacted}.Result(0)
			ck.checkOracleAnswer(ck.compaction.answered, &shard.Command{Kind: shard.KindAllocate}, &res, nil)
		}
	}
	secondVersion := gotVersion("", 1, 2)
	for _, c := range []struct {
		name string
		run  func(*Checker)
		want string
	}{
		{"the same again", answer(8, 5), ""},
		{"the newest falls", answer(7, 5), "real time"},
		{"a compaction is missed", answer(8, 4), "real time"},
		{"above the bound", answer(11, 5), "in no log"},
		{"a compaction that is not durable", answer(8, 6), "in no log"},
		{"the record falls", func(ck *Checker) { ck.checkRevisionRecord(2, revision.Record{Bound: 10}.Encode()) }, "goes from"},
		{"a wrong count", func(ck *Checker) { ck.checkCount(shard.UserSpan(), 1, 0) }, "has 1 keys"},
		{"a wrong version", func(ck *Checker) {
			ck.checkKeyMeta(&shard.Command{Kind: shard.KindGet, Key: userKey("a")}, &secondVersion)
		}, "contradicts"},
	} {
		t.Run(c.name, func(t *testing.T) {
			ck := newTestLog().apply(1, shard.Command{Kind: shard.KindPut, Key: userKey("a")}, 1, false, resultAt(1)).checker
			ck.checkRevisionRecord(1, revision.Record{Bound: 10, Compacted: 5}.Encode())
			answer(8, 0)(ck)
			ck.checkOracleAnswer(shard.Revisions{}, &shard.Command{Kind: shard.KindCompact, Revision: 5}, nil, nil)
			c.run(ck)
			verdict(t, ck.Err(), c.want)
		})
	}
}
