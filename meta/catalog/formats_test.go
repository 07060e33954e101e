package catalog

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfSettingsAndCounters(t *testing.T) {
	s := goldentest.NewSamples(t, "v1_settings_and_counters", *update)
	add := func(name string, values ...int64) {
		setting, err := FindSetting(name)
		if err != nil {
			t.Fatal(err)
		}
		s.Bytes("key of "+name, settingKey(name))
		for _, v := range values {
			if got, err := setting.decode(s.Bytes("a value of "+name, encodeNumber(setting, v))); got.Value != v || err != nil {
				t.Errorf("%s: %d is decoded as %d, %v", name, v, got.Value, err)
			}
		}
	}
	add(KVDropRate, 0, 50_000)
	add(ShardCheckInterval, 0, int64(1500*time.Millisecond), int64(10*time.Minute), int64(36*time.Hour), int64(7*day))
	add(SplitSize, 0, 100_001, 64<<10, 256<<20, 2<<30, 1<<40)
	add(PlacementPaused, 0, 1)

	s.Bytes("key of the counter of nodes", counterKey(nodeCounter))
	s.Bytes("key of the counter of operations", counterKey(operationCounter))
	s.Bytes("key of the counter of shards", counterKey(shardCounter))
	s.Bytes("a counter", encodeCounter(1<<40+300))
	s.Check()
}

// An older node ignores a setting that it does not know, and a value outside its bounds. So both belong to a
// cluster version. A version that widens bounds keeps the old ones for what is older, and adds a line here.
func TestAcceptedSettings(t *testing.T) {
	l := goldentest.NewList(t, "settings", *update)
	since := map[string]clusterversion.Version{}
	for _, s := range Settings() {
		since[l.Add("%s: %s from %d to %d", s.Name, s.Kind, s.Min, s.Max)] = s.Since
		if s.Off {
			l.Add("%s: or 0", s.Name)
		}
		if s.odd {
			l.Add("%s: only odd values", s.Name)
		}
	}
	s := Settings()[0]
	l.Values("record of format", encodeNumber(s, s.Default), 0, goldentest.ErrorOf(s.decode))
	l.Add("%d bytes of a value", settingTextMax)
	for line, version := range l.Check() {
		if declared, ok := since[line]; ok && max(declared, clusterversion.Oldest) != max(version, clusterversion.Oldest) {
			t.Errorf("%q is of cluster version %d, and its Since says %d", line, version, declared)
		}
	}
}

func TestAcceptedOperationsAndCounters(t *testing.T) {
	l := goldentest.NewList(t, "operations_and_counters", *update)
	op := Operation{ID: 1, Shard: 2, Target: 3, State: OperationDone}
	const stateOffset = 5 // after the format, the ID, the shard, the source and the target
	l.Values("operation in state", op.encode(), stateOffset, func(b []byte) error {
		if b[stateOffset] >= 0x80 {
			b = b[:stateOffset+1] // a longer varint would spell the same states again
		}
		return goldentest.ErrorOf(decodeOperation)(b)
	})
	for _, op := range []Operation{op, {ID: 1, Shard: 2, State: OperationDone, Ended: 1}, {ID: 1, Shard: 2, State: OperationDone, Nodes: []shard.NodeID{1}}, mergeOperation()} {
		l.Values("operation of format", op.encode(), 0, goldentest.ErrorOf(decodeOperation))
	}
	l.Add("%d nodes of an operation", operationNodesMax)
	l.Add("%d bytes of an operation's reason", operationReasonMax)
	l.Constants("declared counter", "nodeCounter")
	l.Extension("counter", encodeCounter(1), goldentest.ErrorOf(decodeCounter))
	l.Check()
}

func TestFormatOfInitialVoters(t *testing.T) {
	s := goldentest.NewSamples(t, "v8_initial_voters", *update)
	r := InitialVotersRecord(5)
	s.Bytes("key", r.Key)
	s.Bytes("five voters", r.Value)
	s.Check()
}
