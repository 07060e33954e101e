package catalog

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

// setHash returns an edit that enters the history, with a difference of twice the size.
func setHash(size int) PolicyEdit {
	return func(current *PolicyRecord) (*PolicyRecord, error) {
		next := current.Policy.Clone()
		hash := bytes.Repeat([]byte{byte(next.Revision)}, size)
		if next.AddUser("app", hash, false) != nil {
			_ = next.SetPassword("app", hash) // the user exists
		}
		return &PolicyRecord{Policy: next, ChangeUnixNanos: 1}, nil
	}
}

func (h *fixture) mustChangePolicy(edit PolicyEdit, times int) (record *PolicyRecord) {
	h.t.Helper()
	for range times {
		var err error
		if record, err = h.changePolicy(edit); err != nil {
			h.t.Fatal(err)
		}
	}
	return record
}

// expectChanges fails the test unless the history after a revision leads from another one to the record.
func (h *fixture) expectChanges(after, from uint64) {
	h.t.Helper()
	record := h.readPolicy(noPolicy)
	changes, err := await(h, func(done func([]auth.Change, error)) { h.PolicyChanges(record, after, done) })
	if err != nil {
		h.t.Fatal(err)
	}
	if before, err := record.Policy.Before(changes); err != nil || before.Revision != from {
		h.t.Errorf("after %d there are %d changes, want those from %d to %d; %v",
			after, len(changes), from, record.Policy.Revision, err)
	}
}

func TestPolicyHistoryReachesBackAsFarAsItsRing(t *testing.T) {
	h := newFixture(t)
	twoPerBatch := setHash(policyBatchBytes / 3)
	h.mustChangePolicy(twoPerBatch, 100)
	for _, after := range []uint64{0, 1, 50, 97, 99, 100} {
		h.expectChanges(after, after)
	}
	record := h.mustChangePolicy(twoPerBatch, 2*policyBatches)
	h.expectChanges(500, 500)
	recent, _ := auth.DecodeChanges(record.history.recent)
	reads := h.kv.Reads
	h.expectChanges(0, 100-uint64(len(recent)))
	if reads = h.kv.Reads - reads; reads > 12 || h.kv.Len() != 1+policyBatches {
		t.Errorf("%d reads of %d records", reads, h.kv.Len())
	}
}

func TestPolicyHistoryHasEachChangeOnce(t *testing.T) {
	h, ended := newFixture(t), 0
	h.kv.Fault = func(cmd *shard.Command) (error, bool) {
		if h.kv.Commands%13 == 0 {
			return shard.ErrUndetermined, h.kv.Commands%2 == 0
		}
		return nil, true
	}
	for range 10 {
		h.ChangePolicy(noPolicy, setHash(policyBatchBytes/3), func(_ *PolicyRecord, err error) {
			if ended++; err != nil {
				t.Error(err)
			}
		})
	}
	h.env.Run(time.Hour, func() bool { return ended == 10 })
	h.kv.Fault = nil
	confirm := func(p *PolicyRecord) (*PolicyRecord, error) {
		return &PolicyRecord{Policy: p.Policy, Confirmed: true}, nil
	}
	if record := h.mustChangePolicy(confirm, 1); record.Policy.Revision != 10 {
		t.Errorf("%d changes", record.Policy.Revision)
	}
	h.expectChanges(0, 0)
}

func TestPolicyHistoryEndsAtAChangeThatItLacks(t *testing.T) {
	h := newFixture(t)
	h.mustChangePolicy(addUser("before version 16"), 1)
	h.mustChangePolicy(setHash(10), 2)
	h.expectChanges(0, 1)
	h.mustChangePolicy(setHash(differenceBytesMax*2/3), 2) // the second difference is too large
	h.expectChanges(0, 5)
	record := h.mustChangePolicy(setHash(10), 1)
	h.expectChanges(0, 5)
	recovered, err := RecoveredPolicy(record.Value(), nil)
	if err != nil {
		t.Fatal(err)
	}
	h.kv.Put(PolicyKey(), recovered)
	h.mustChangePolicy(setHash(10), 1)
	h.expectChanges(0, 6+recoveredPolicyJump)
}

func TestFormatOfPolicyHistory(t *testing.T) {
	s, record := goldentest.NewSamples(t, "v16_policy_history", *update), samplePolicyRecord(t)
	change := auth.Change{Previous: 2, Revision: 3, After: 300, UnixNanos: 1e18, Difference: []byte{1, 5}}
	record.history = policyHistory{batches: 513, recent: auth.AppendChanges(nil, change)}
	if err := record.encode(); err != nil {
		t.Fatal(err)
	}
	s.Bytes("key of a batch", policyBatchKey(1))
	got, err := DecodePolicyRecord(s.Bytes("record", record.Value()))
	if err != nil || fmt.Sprint(got.history) != fmt.Sprint(record.history) || !got.HasPolicyOf(record) ||
		!bytes.HasPrefix(record.Value(), got.stamp()) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Check()
}
