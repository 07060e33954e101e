package router

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

// The formats and states that the samples of records.golden lack.
func TestFormatOfNodeRecords(t *testing.T) {
	s := goldentest.NewSamples(t, "v1_node_records", *update)
	add := func(name string, n NodeRecord) {
		if got, err := DecodeNodeRecord(s.Bytes(name, AppendNodeRecord(nil, &n))); got != n || err != nil {
			t.Errorf("%s: decoded %+v, %v", name, got, err)
		}
	}
	add("with a locality", NodeRecord{ID: 300, Address: "a:1", Locality: "region=eu,zone=a"})
	add("drained, with a locality", NodeRecord{ID: 300, Address: "a:1", Locality: "zone=a", State: shard.Draining, Operation: 7, Since: 1_700_000_000, Ended: 1_700_000_060})
	s.Check()
}

// Clients of every release decode these records.
func TestFormatOfShrinkingNodes(t *testing.T) {
	s := goldentest.NewSamples(t, "v8_shrinking_nodes", *update)
	for _, c := range []struct {
		name     string
		locality shard.Locality
	}{{"without a locality", ""}, {"with a locality", "zone=a"}} {
		n := NodeRecord{ID: 300, Address: "a:1", Locality: c.locality, State: shard.Decommissioning, Operation: 7, Shrink: true}
		if got, err := DecodeNodeRecord(s.Bytes(c.name, AppendNodeRecord(nil, &n))); got != n || err != nil {
			t.Errorf("%s: decoded as %+v, %v", c.name, got, err)
		}
	}
	s.Check()
}

func TestFormatOfJoiningNodes(t *testing.T) {
	s := goldentest.NewSamples(t, "v13_joining_nodes", *update)
	add := func(name string, n NodeRecord) {
		n.ID, n.Address, n.Joins = 300, "a:1", true
		if got, err := DecodeNodeRecord(s.Bytes(name, AppendNodeRecord(nil, &n))); got != n || err != nil {
			t.Errorf("%s: decoded as %+v, %v", name, got, err)
		}
	}
	add("serving", NodeRecord{})
	add("drained, with a locality", NodeRecord{Locality: "zone=a", State: shard.Draining, Operation: 7, Ended: 1})
	add("shrinking", NodeRecord{State: shard.Decommissioning, Operation: 7, Shrink: true})
	s.Check()
}

func TestAcceptedRecords(t *testing.T) {
	l := goldentest.NewList(t, "routing_records", *update)
	decode := goldentest.ErrorOf(DecodeNodeRecord)
	for _, n := range []NodeRecord{{ID: 1}, {ID: 1, Locality: "zone=a"}, {ID: 1, Locality: "zone=a", Ended: 1}} {
		b := AppendNodeRecord(nil, &n)
		l.Values("node record of format", b, 0, decode)
		l.Extension("node record", b, decode)
	}
	b := AppendNodeRecord(nil, &NodeRecord{ID: 1}) // ends with the state, its operation and its start
	l.Values("node in state", b, len(b)-3, decode)
	l.Add("%d bytes of a string in a node record", nodeStringBytesMax)

	b = AppendDirectoryRecord(nil, &DirectoryRecord{Descriptor: shard.Descriptor{ID: 2, Span: shard.UserSpan(), NextReplica: 1}})
	decode = goldentest.ErrorOf(DecodeDirectoryRecord)
	l.Values("directory record of format", b, 0, decode)
	l.Extension("directory record", b, decode)
	l.Check()
}
