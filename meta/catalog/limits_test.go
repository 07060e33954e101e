package catalog

import (
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func addLimit(prefix string) func(*limits.Set) (*limits.Set, error) {
	return func(s *limits.Set) (*limits.Set, error) {
		return s.With(limits.Limit{Target: limits.Target{Prefix: prefix}, Keys: 10})
	}
}

func (h *fixture) changeLimits(edit func(*limits.Set) (*limits.Set, error)) *LimitsRecord {
	h.t.Helper()
	record, err := await(h, func(done func(*LimitsRecord, error)) { h.ChangeLimits(edit, done) })
	if err != nil {
		h.t.Fatal(err)
	}
	return record
}

func (h *fixture) readLimits(known *LimitsRecord) *LimitsRecord {
	h.t.Helper()
	record, err := await(h, func(done func(*LimitsRecord, error)) { h.ReadLimits(known, done) })
	if err != nil {
		h.t.Fatal(err)
	}
	return record
}

func (h *fixture) isLimited() (limited bool) {
	h.wait(func(done func()) {
		h.ListSettingsAndBackup(func(_ []SettingValue, state BackupState, _ error) { limited = state.Limited; done() })
	})
	return limited
}

func TestFollowingTheLimits(t *testing.T) {
	h := newFixture(t)
	none := h.readLimits(nil)
	if none.Set != nil || h.isLimited() {
		t.Fatal("a new cluster has limits")
	}
	h.changeLimits(addLimit("a"))
	first := h.readLimits(none)
	if first.Set.Len() != 1 || !h.isLimited() {
		t.Fatalf("read %+v, or the mark is missing", first)
	}
	if h.changeLimits(addLimit("a")); h.readLimits(first) != first {
		t.Error("the same limit has changed the record")
	}
	h.kv.Delete(limitsKey()) // as a disk image does
	if h.readLimits(first).Set != nil {
		t.Error("the loss of the record is not noticed")
	}
	h.changeLimits(addLimit("b"))
	if got := h.readLimits(first); got.Sequence != first.Sequence || got.Set.Equal(first.Set) {
		t.Errorf("another record with the same sequence number is read as %+v", got)
	}
}

func TestConcurrentChangesOfLimitsAllTakeEffect(t *testing.T) {
	h, waiting := newFixture(t), 5
	for i := range waiting {
		h.ChangeLimits(addLimit(fmt.Sprint(i)), func(_ *LimitsRecord, err error) {
			if waiting--; err != nil {
				t.Error(err)
			}
		})
	}
	h.env.Run(time.Hour, func() bool { return waiting == 0 })
	if got := h.readLimits(nil); got.Set.Len() != 5 {
		t.Errorf("the record has %v", got.Set.All())
	}
}

func TestRecoveredLimits(t *testing.T) {
	h := newFixture(t)
	older, newer := h.changeLimits(addLimit("a")), h.changeLimits(addLimit("b"))
	none := &LimitsRecord{}
	for name, c := range map[string]struct{ record, copied, want *LimitsRecord }{
		"never any": {none, none, none}, "the replica lags": {older, newer, newer}, "the replica has none": {none, older, older},
		"the copy lags": {newer, older, newer}, "there is no copy": {newer, none, newer},
	} {
		h := newFixture(t)
		records, err := RecoveredLimits(func([]byte) ([]byte, error) { return c.record.Value(), nil }, c.copied.Value())
		for _, r := range records {
			h.kv.Put(r.Key, r.Value)
		}
		got, some := h.readLimits(nil), c.want != none
		if err != nil || !got.Set.Equal(c.want.Set) || h.isLimited() != some || (got.Sequence > newer.Sequence) != some {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

func TestFormatOfLimitsRecord(t *testing.T) {
	s := goldentest.NewSamples(t, "v7_limits_record", *update)
	s.Bytes("key", limitsKey())
	s.Bytes("key of the mark", limitsMark().Key)
	s.Bytes("the mark", limitsMark().Value)
	set, _ := addLimit("a/")(nil)
	value := s.Bytes("a record", newLimitsRecord(set, 300, 0x0102030405060708).Value())
	if got, err := DecodeLimitsRecord(value); err != nil || got.Sequence != 300 || !got.Set.Equal(set) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Check()

	l := goldentest.NewList(t, "limits_record", *update)
	l.Values("record of format", value, 0, goldentest.ErrorOf(DecodeLimitsRecord))
	l.Extension("record", value, goldentest.ErrorOf(DecodeLimitsRecord))
	l.Check()
}

func FuzzLimitsRecord(f *testing.F) {
	set, _ := addLimit("a/")(nil)
	f.Add(newLimitsRecord(set, 1, 2).Value())
	f.Fuzz(func(t *testing.T, value []byte) {
		l, err := DecodeLimitsRecord(value)
		if err != nil || len(value) == 0 {
			return
		}
		if again, err := DecodeLimitsRecord(newLimitsRecord(l.Set, l.Sequence, l.nonce).Value()); err != nil || !again.Set.Equal(l.Set) {
			t.Errorf("%+v becomes %+v, %v", l, again, err)
		}
	})
}
