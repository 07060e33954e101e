package ownwrites

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func key(k string) []byte { return shard.UserKey([]byte(k)) }

func only(k string) shard.Span { return shard.Span{Start: key(k), End: key(k + "\x00")} }

func TestCovers(t *testing.T) {
	var l Log
	if l.Covers(only("a"), shard.MaxRevision) {
		t.Error("covered before the start is known")
	}
	l.SetStart(5)
	l.SetStart(100)
	long := strings.Repeat("x", 2*prefixBytesMax)
	l.Add(nil, key("b"), 7)
	l.Add(nil, key(long), 8)
	l.Add(shard.AppendCommand(nil, &shard.Command{Kind: shard.KindDeleteRange, Start: key("d"), End: key("f")}), nil, 9)
	l.Add(shard.AppendCommand(nil, &shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{
		{Kind: shard.KindPut, Key: key("h")}, {Kind: shard.KindGet, Key: key("i")}, {Kind: shard.KindDelete, Key: key("j")},
	}}), nil, 10)
	requireFrom := func(span shard.Span, first shard.Revision) {
		t.Helper()
		if l.Covers(span, first-1) || !l.Covers(span, first) {
			t.Errorf("%q is not covered exactly from revision %d on", span, first)
		}
	}
	for k, first := range map[string]shard.Revision{"a": 5, "b": 7, "bb": 5, long: 8, "e": 9, "h": 10, "i": 5, "j": 10} {
		requireFrom(only(k), first)
	}
	requireFrom(shard.Span{Start: key("a"), End: key("b")}, 5)
	requireFrom(shard.UserSpan(), 10)

	for range entriesMax {
		l.Add(nil, key("z"), 20)
	}
	requireFrom(only("j"), 10)
	l.AddAnyKey(30)
	requireFrom(only("a"), 30)
}
