package storage

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var keptLease = VersionHeader{Op: shard.OpID{Session: 7, Sequence: 300}, AttachRevision: 400,
	KeyMeta: shard.KeyMeta{CreateRevision: 2, Version: 3, Lease: 9}}

func keptLeaseRecord() []byte {
	record := make([]byte, versionHeaderLen(keptLease))
	putVersionHeader(record, keptLease)
	return append(record, "42"...)
}

func TestFormatOfKeptLeases(t *testing.T) {
	s := goldentest.NewSamples(t, "v15_kept_lease", *update)
	h, value, err := decodeVersion(s.Bytes("version", keptLeaseRecord()))
	if err != nil || h != keptLease || string(value) != "42" {
		t.Errorf("decoded %+v and %q, %v", h, value, err)
	}
	s.Check()
}

// The index has an entry for the version's own revision, and the end of the lease asks for that of the put.
func TestVersionThatKeepsALease(t *testing.T) {
	e := open(t, Config{})
	b := e.NewBatch()
	b.PutVersion(userKey("k"), 500, keptLease, []byte("42"))
	if err := e.Commit(b); err != nil {
		t.Fatal(err)
	}
	if sweep, err := e.SweepLeaseIndex(nil); err != nil || sweep.Removed != 0 || len(sweep.Valid) != 1 {
		t.Errorf("the sweep of the index: %+v, %v", sweep, err)
	}
	v := e.NewView()
	defer v.Close()
	if lease, attached, err := v.LeaseOf(userKey("k")); err != nil || lease != 9 || attached != 400 {
		t.Errorf("lease %d since %d, %v", lease, attached, err)
	}
}
