package quota

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/shard"
)

func TestGuardRefusesOnlyPuts(t *testing.T) {
	set := newSet(t, keysQuota("t/", 10), keysQuota("t/a/", 1), keysQuota("free/", 10), limits.Limit{Target: limits.Target{Prefix: "b/"}, Keys: 10, Bytes: 100})
	g := NewGuard(set, []Full{{"b/", Use{1, 100}, 0}, {"free/", Use{Keys: 9}, 0}, {"gone/", Use{Keys: 99}, 0}, {"t/", Use{Keys: 10}, 0}, {"t/a/", Use{Keys: 1}, 0}})
	op := func(kind shard.Kind, key string) shard.BatchOp {
		return shard.BatchOp{Kind: kind, Key: shard.UserKey([]byte(key))}
	}
	single := func(kind shard.Kind, key string) shard.Command {
		return shard.Command{Kind: kind, Key: shard.UserKey([]byte(key))}
	}
	byKeys, byBytes := shard.QuotaError{Prefix: "t/", Keys: 10}, shard.QuotaError{Prefix: "b/", Bytes: 100}
	for name, c := range map[string]struct {
		command shard.Command
		want    shard.QuotaError
	}{
		"the prefix itself":      {single(shard.KindPut, "t/"), byKeys},
		"a nested prefix":        {single(shard.KindPut, "t/a/k"), byKeys},
		"behind a nested prefix": {single(shard.KindPut, "t/\xff"), byKeys},
		"bytes":                  {single(shard.KindPut, "b/k"), byBytes},
		"the first list":         {shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{op(shard.KindPut, "a"), op(shard.KindPut, "t/k")}}, byKeys},
		"the second list":        {shard.Command{Kind: shard.KindBatch, Else: []shard.BatchOp{op(shard.KindPut, "t/k")}}, byKeys},
		"a share":                {shard.Command{Kind: shard.KindPrepare, Then: []shard.BatchOp{op(shard.KindPut, "t/k")}}, byKeys},
		"an add":                 {shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{op(shard.KindAdd, "t/k")}}, byKeys},

		"before the prefix":     {command: single(shard.KindPut, "t")},
		"behind the prefix":     {command: single(shard.KindPut, "t0")},
		"a raised limit":        {command: single(shard.KindPut, "free/k")},
		"a removed limit":       {command: single(shard.KindPut, "gone/k")},
		"the system keyspace":   {command: shard.Command{Kind: shard.KindPut, Key: []byte("\x01t/k")}},
		"a delete":              {command: single(shard.KindDelete, "t/k")},
		"a get":                 {command: single(shard.KindGet, "t/k")},
		"the rows of a restore": {command: single(shard.KindRestore, "t/k")},
		"a move out":            {command: shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{op(shard.KindGet, "t/a"), op(shard.KindDelete, "t/k"), op(shard.KindPut, "u")}}},
	} {
		var got shard.QuotaError
		if err := g.Check(&c.command); err != nil {
			got = *err.(*shard.QuotaError)
		}
		if got != c.want {
			t.Errorf("%s: %#v, want %#v", name, got, c.want)
		}
		if n := testing.AllocsPerRun(10, func() { _ = g.Check(&c.command) }); n > 0 {
			t.Errorf("%s: %v allocations", name, n)
		}
	}

	if NewGuard(set, nil) != nil || NewWaitingGuard(nil) != nil {
		t.Error("there is a guard with nothing to refuse")
	}
	waiting := NewWaitingGuard(set)
	if limited, other := single(shard.KindPut, "free/k"), single(shard.KindPut, "other"); !errors.Is(waiting.Check(&limited), shard.ErrBusy) || waiting.Check(&other) != nil {
		t.Errorf("before the record is read: %v with a quota, %v without", waiting.Check(&limited), waiting.Check(&other))
	}
}
