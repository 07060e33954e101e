package lessor

import (
	"flag"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "write the golden files")

func TestFormatOfRecords(t *testing.T) {
	s := goldentest.NewSamples(t, "v1_lease_records", *update)
	add := func(name string, r record) {
		c := r.put()
		if got, err := decodeRecord(s.Bytes(name+": key", c.Key), s.Bytes(name+": value", c.Value)); got != r || err != nil {
			t.Errorf("%s: decoded %+v, %v", name, got, err)
		}
	}
	add("granted", record{id: 300, ttl: time.Minute, clock: time.Hour, op: shard.OpID{Session: 0x0123456789abcdef, Sequence: 301}})
	add("renewed", record{id: shard.MaxLeaseID, ttl: shard.LeaseTTLMax, renewed: true})
	add("ending", record{id: 1, ttl: time.Minute, ending: true})
	add("the clock", record{id: clockID, clock: time.Hour})
	s.Check()
}

func TestFormatOfCheckpoints(t *testing.T) {
	s := goldentest.NewSamples(t, "v3_lease_checkpoint", *update)
	r := record{id: 300, ttl: time.Minute, clock: time.Hour, checkpointed: true}
	if got, err := decodeRecord(r.put().Key, s.Bytes("value", r.put().Value)); got != r || err != nil {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Check()
}

func TestFormatOfOwnersAndHashedIDs(t *testing.T) {
	s := goldentest.NewSamples(t, "v5_lease_owner", *update)
	r := record{id: 300, ttl: time.Minute, op: shard.OpID{Session: 0x0123456789abcdef, Sequence: 301}, owner: "alice"}
	if got, err := decodeRecord(r.put().Key, s.Bytes("value", r.put().Value)); got != r || err != nil {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Text("first candidate for the ID", "%016x", hashedID(r.op))
	s.Check()
}

func TestAcceptedRecords(t *testing.T) {
	l := goldentest.NewList(t, "lease_records", *update)
	c := (&record{id: 300, ttl: time.Minute}).put()
	decode := func(value []byte) error {
		_, err := decodeRecord(c.Key, value)
		return err
	}
	l.Values("format", c.Value, 0, decode)
	l.Flags("flag", c.Value, 1, decode)
	l.Extension("record", c.Value, decode)
	l.Check()
}
