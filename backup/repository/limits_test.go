package repository

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/backup/repository/internal/envelope"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func sampleLimits() Limits {
	return Limits{must(limits.NewSet(limits.Limit{Target: limits.Target{Prefix: "a/"}, Keys: 1000}, limits.Limit{Target: limits.Target{User: "ann"}, Rate: 5}))}
}

func (w *world) wantLimits(goal Goal, want Limits) {
	w.t.Helper()
	if got := must(w.restore(goal)).Limits; !got.Equal(want.Set) {
		w.t.Errorf("restore %+v: got the limits %v, want %v", goal, got.All(), want.All())
	}
}

// Limits have no revisions, so in an idle cluster only the time tells whether they existed.
func TestLimitsBeginAndEnd(t *testing.T) {
	w := newWorld(t, nil)
	w.writeState(Limits{})
	w.fullBackup("a=1")
	if names := w.names("state/limits"); len(names) > 0 {
		t.Errorf("earlier releases would refuse a chain that never had limits: %v", names)
	}
	before := w.now
	w.now = w.now.Add(time.Second)
	w.writeState(sampleLimits())
	w.flush()
	during := w.now
	w.step("a=2")
	limited := w.revision
	w.step("a=3")
	w.writer = w.survey().Chain(w.writer.Chain()).Writer() // another process
	w.writeState(Limits{})
	w.flush()

	w.wantLimits(Goal{Time: before}, Limits{})
	w.wantLimits(Goal{Time: during}, sampleLimits())
	w.wantLimits(Goal{Revision: limited}, sampleLimits())
	w.wantLimits(Goal{}, Limits{})
	w.wantSound()
}

func TestLimitsOutlastExpiryAndTheirLossIsNoticed(t *testing.T) {
	w := newWorld(t, nil)
	w.writeState(sampleLimits())
	w.fullBackup("a=1")
	w.step("a=2")
	w.fullBackup("a=3")
	w.expire(0)
	w.wantLimits(Goal{}, sampleLimits())
	w.wantSound()

	check(w.files.Delete(t.Context(), w.names("state/limits")[0]))
	_, err := w.restore(Goal{})
	wantError(t, err, ErrDamaged, "state/limits")
	if len(w.verify().Problems) == 0 {
		t.Error("Verify does not miss the file")
	}
}

func TestFormatOfLimits(t *testing.T) {
	s := goldentest.NewSamples(t, "v7_backup_limits", *update)
	section, buffer, err := sampleLimits().encode()
	payload := s.Bytes(section, must(buffer, err)[envelope.HeaderBytes:])
	if got, err := fromPayload("", payload, decodeLimits); !got.Equal(sampleLimits().Set) || err != nil {
		t.Errorf("decoded %v, %v", got.All(), err)
	}
	s.Check()
}
