package catalog

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var noPolicy = &PolicyRecord{Policy: &auth.Policy{}}

func addUser(name string) PolicyEdit {
	return func(current *PolicyRecord) (*PolicyRecord, error) {
		next := current.Policy.Clone()
		return &PolicyRecord{Policy: next}, next.AddUser(name, []byte("hash"), false)
	}
}

func (h *fixture) changePolicy(edit PolicyEdit) (*PolicyRecord, error) {
	h.t.Helper()
	return await(h, func(done func(*PolicyRecord, error)) { h.ChangePolicy(noPolicy, edit, done) })
}

func (h *fixture) readPolicy(known *PolicyRecord) *PolicyRecord {
	h.t.Helper()
	record, err := await(h, func(done func(*PolicyRecord, error)) { h.ReadPolicy(known, time.Second, done) })
	if err != nil {
		h.t.Fatal(err)
	}
	return record
}

// afterWrites returns a record after further writes by others.
func afterWrites(t testing.TB, p *PolicyRecord, writes int) *PolicyRecord {
	for range writes {
		next := &PolicyRecord{Policy: p.Policy.Clone()}
		err := next.Policy.AddRole(fmt.Sprint("role", p.Sequence))
		if err = errors.Join(err, next.succeed(p, p.Sequence)); err != nil {
			t.Fatal(err)
		}
		p = next
	}
	return p
}

func TestPolicyChangesOnceWhenItsAnswerIsLost(t *testing.T) {
	for _, c := range []struct {
		applied      bool
		laterWrites  int
		undetermined bool
	}{
		{applied: true}, {applied: false},
		{applied: true, laterWrites: 1}, {applied: false, laterWrites: 1},
		{applied: true, laterWrites: policyWritersMax - 1}, {applied: false, laterWrites: policyWritersMax},
		{applied: true, laterWrites: policyWritersMax, undetermined: true},
	} {
		h := newFixture(t)
		h.kv.Fault = func(cmd *shard.Command) (error, bool) {
			if cmd.Kind != shard.KindCompareAndPut {
				return nil, true
			}
			base := noPolicy
			if c.applied {
				base, _ = DecodePolicyRecord(cmd.Value)
			}
			if later := afterWrites(t, base, c.laterWrites); later != noPolicy {
				h.kv.Put(PolicyKey(), later.Value())
			}
			h.kv.Fault = nil
			return shard.ErrUndetermined, false
		}
		written, err := h.changePolicy(addUser("app"))
		if c.undetermined != errors.Is(err, shard.ErrUndetermined) || !c.undetermined && (err != nil || written.Policy.User("app") == nil) {
			t.Errorf("%+v: %v", c, err)
		}
		if stored := h.readPolicy(noPolicy); stored.Policy.User("app") == nil || stored.Sequence != uint64(1+c.laterWrites) {
			t.Errorf("%+v: %d writes, users %v", c, stored.Sequence, stored.Policy.Users)
		}
	}
}

func TestOneOfManyWritersAddsAUser(t *testing.T) {
	h, added, ended := newFixture(t), map[string]int{}, 0
	for i := range 40 {
		name := fmt.Sprint("user", i/2)
		h.ChangePolicy(noPolicy, addUser(name), func(_ *PolicyRecord, err error) {
			if ended++; err == nil {
				added[name]++
			} else if errors.Is(err, shard.ErrUndetermined) || errors.Is(err, shard.ErrBusy) {
				t.Error(err)
			}
		})
	}
	h.env.Run(time.Hour, func() bool { return ended == 40 })
	stored := h.readPolicy(noPolicy)
	for _, u := range stored.Policy.Users {
		if added[u.Name] != 1 {
			t.Errorf("%s was added %d times", u.Name, added[u.Name])
		}
	}
	if len(stored.Policy.Users) != 20 || stored.Sequence != 20 {
		t.Errorf("%d users after %d writes", len(stored.Policy.Users), stored.Sequence)
	}
}

func TestFailedChangeOfThePolicySaysWhetherItMayTakeEffect(t *testing.T) {
	for _, failing := range []shard.Kind{shard.KindGet, shard.KindCompareAndPut} {
		h := newFixture(t)
		h.kv.Fault = func(cmd *shard.Command) (error, bool) {
			if cmd.Kind == failing {
				return shard.ErrUnavailable, false
			}
			return nil, true
		}
		if _, err := h.changePolicy(addUser("app")); err == nil || errors.Is(err, shard.ErrUndetermined) != failing.IsWrite() {
			t.Errorf("if every %s fails: %v", failing.Name(), err)
		}
	}
}

func TestReadOfAnUnchangedPolicyIsShort(t *testing.T) {
	h := newFixture(t)
	if h.readPolicy(noPolicy) != noPolicy {
		t.Error("a cluster without a record has one")
	}
	first, _ := h.changePolicy(addUser("a"))
	if cmd := first.readCommand(); h.readPolicy(first) != first || cmd.Kind != shard.KindGetChanged || len(cmd.Expect) > 20 {
		t.Errorf("read by %+v", cmd)
	}
	// After a recovery without any record the sequence begins anew.
	h.kv.Delete(PolicyKey())
	if got := h.readPolicy(first); got.Sequence != 0 {
		t.Errorf("a record that is gone is read as %+v", got)
	}
	other, _ := h.changePolicy(addUser("b"))
	if got := h.readPolicy(first); other.Sequence != first.Sequence || got.Policy.User("b") == nil {
		t.Errorf("another first record is read as %+v", got.Policy)
	}
}

func TestRecoveredPolicyIsTheNewerOne(t *testing.T) {
	older := afterWrites(t, noPolicy, 2)
	newer := afterWrites(t, older, 1)
	for _, pair := range [][2]*PolicyRecord{{older, newer}, {newer, older}, {noPolicy, newer}, {newer, noPolicy}} {
		value, err := RecoveredPolicy(pair[0].Value(), pair[1].Value())
		got, decodeErr := DecodePolicyRecord(value)
		if err != nil || decodeErr != nil || len(got.Policy.Roles) != 3 || got.Policy.Revision != 3+1<<40 || got.Sequence != 3+1<<40 {
			t.Errorf("of writes %d and %d: %+v, %v, %v", pair[0].Sequence, pair[1].Sequence, got, err, decodeErr)
		}
	}
	if value, err := RecoveredPolicy(nil, nil); value != nil || err != nil {
		t.Errorf("without a record: %x, %v", value, err)
	}
}

func samplePolicyRecord(t testing.TB) *PolicyRecord {
	p := &auth.Policy{}
	err := errors.Join(p.AddUser(auth.Root, []byte("hash"), false), p.GrantRole(auth.Root, auth.Root), p.Enable(bytes.Repeat([]byte{7}, auth.TokenKeyBytes)))
	record := &PolicyRecord{Policy: p, Confirmed: true}
	if err = errors.Join(err, record.succeed(&PolicyRecord{Sequence: 299, writers: []uint64{5}}, 0x0123456789abcdef)); err != nil {
		t.Fatal(err)
	}
	return record
}

func TestFormatOfPolicyRecord(t *testing.T) {
	s, record := goldentest.NewSamples(t, "v5_policy_in_meta_shard", *update), samplePolicyRecord(t)
	s.Bytes("key", PolicyKey())
	s.Bytes("stamp", record.stamp())
	got, err := DecodePolicyRecord(s.Bytes("confirmed record", record.Value()))
	if err != nil || !got.Confirmed || got.Sequence != 300 || !got.HasPolicyOf(record) || !bytes.HasPrefix(record.Value(), got.stamp()) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Check()

	l := goldentest.NewList(t, "policy_in_meta_shard", *update)
	l.Values("format", record.Value(), 0, goldentest.ErrorOf(DecodePolicyRecord))
	l.Values("flags", record.Value(), len(record.Value())-len(record.encodedPolicy)-1, goldentest.ErrorOf(DecodePolicyRecord))
	l.Add("%d writers", policyWritersMax)
	l.Check()
}

func FuzzPolicyRecord(f *testing.F) {
	f.Add(samplePolicyRecord(f).Value())
	f.Fuzz(func(t *testing.T, value []byte) {
		record, err := DecodePolicyRecord(value)
		if err != nil {
			return
		}
		if again, err := record.orNewer(value); again != record || err != nil {
			t.Errorf("differs from itself: %v", err)
		}
	})
}
