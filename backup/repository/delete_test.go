package repository

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// The bucket locks files for three days, and the backup keeps them for one. The chain changes on the fourth day.
func TestExpireDeletesWhatTheLocksAllow(t *testing.T) {
	cputest.Long(t)
	const locked, perDay = 3 * day, 3 * (denialsMax + deletesMax)
	w := newWorld(t, nil)
	written := map[string]time.Time{}
	var denials atomic.Int64 // of events
	w.files.Intercept(func(_ context.Context, op locationtest.Operation) error {
		at, exists := written[op.Name]
		switch {
		case op.Kind == locationtest.Put && exists:
			t.Errorf("%s is replaced", op.Name)
		case op.Kind == locationtest.Put:
			written[op.Name] = w.now
		case op.Kind == locationtest.Delete && w.now.Sub(at) < locked:
			if strings.Contains(op.Name, "/events/") {
				denials.Add(1)
			}
			return location.ErrDenied
		}
		return nil
	})
	for today := range 12 {
		if today == 3 {
			w.newChain()
		}
		w.daily(1)
		denials.Store(0)
		_, err := w.repository.Expire(t.Context(), w.expireOptions(day))
		if err != nil || today > 8 {
			wantError(t, err, ErrKept)
		}
		if denials.Load() >= perDay {
			t.Fatalf("day %d: %d deletes were denied", today, denials.Load())
		}
		for range perDay {
			w.step("a=1")
		}
	}
	w.wantSound()
	isOld := func(name string) bool { return name != headerName && w.now.Sub(written[name]) > 2*locked }
	old := slices.DeleteFunc(w.names(""), func(name string) bool {
		return !isOld(name) || strings.Contains(name, "state/") // the newest of a section stays however old it is
	})
	if len(old) > 0 || len(w.survey().Chains) != 1 {
		t.Errorf("%d old files are left, in %d chains", len(old), len(w.survey().Chains))
	}
}

// Another process writes the first file between this one's read and its write.
func TestCreateBesideAnotherInAWriteOnceBucket(t *testing.T) {
	w := newWorld(t, nil)
	files := locationtest.NewMemory()
	files.Intercept(func(ctx context.Context, op locationtest.Operation) error {
		if op.Kind != locationtest.Put {
			return nil
		}
		must(Create(ctx, files.Share(), nil, w.repository.ClusterID(), w.now))
		return location.ErrDenied
	})
	must(Create(t.Context(), files, nil, w.repository.ClusterID(), w.now))
}
