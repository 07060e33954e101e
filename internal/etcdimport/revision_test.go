package etcdimport

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/bulkload"
)

// Each cluster writes at nearly a million revisions per second until it is lost.
func TestALaterImportBeginsAboveAnEarlierOnesWrites(t *testing.T) {
	now, source := bulkload.ClockOrigin.AddDate(2, 0, 0), int64(5)
	for generation := range 100 {
		var seen client.Revision
		for _, lived := range []time.Duration{time.Second, time.Hour, time.Millisecond} {
			first, err := firstRevision(source, now, 0)
			if err != nil || first <= seen || first < client.Revision(source+bulkload.RevisionGap) || first >= bulkload.ExactRevisionMax {
				t.Fatalf("generation %d begins at %d after %d: %v", generation, first, seen, err)
			}
			now, seen = now.Add(lived), first+client.Revision(lived.Microseconds()-1)
		}
		source = int64(seen) // the next snapshot is of an imported cluster
	}
}

func TestMinRevisionOnlyRaises(t *testing.T) {
	for _, test := range []struct {
		now         time.Time
		least, want client.Revision
		err         error
	}{
		{bulkload.ClockOrigin.Add(time.Second), 7, bulkload.RevisionGap + 1_000_005, nil},
		{bulkload.ClockOrigin.Add(time.Second), 1 << 40, 1 << 40, nil},
		{time.Unix(0, 0), 0, 0, ErrClock},
		{time.Unix(0, 0), 7, bulkload.RevisionGap + 5, nil},
	} {
		if got, err := firstRevision(5, test.now, test.least); got != test.want || !errors.Is(err, test.err) {
			t.Errorf("at %v with at least %d: %d, %v", test.now, test.least, got, err)
		}
	}
}

func TestAdvanceFollowsTheClockAndWarnsOfInexactRevisions(t *testing.T) {
	for _, least := range []client.Revision{0, bulkload.ExactRevisionMax} {
		var advanced client.Revision
		warned := false
		m := importer{Config: Config{MinRevision: least, Warn: func(string) { warned = true },
			AdvanceRevision: func(_ context.Context, r client.Revision) error { advanced = r; return nil }}}
		before := client.Revision(time.Since(bulkload.ClockOrigin).Microseconds())
		if first, err := m.advance(t.Context(), 5); err != nil || first != advanced || first < max(before, least) || warned != (least != 0) {
			t.Errorf("at least %d: %d, advanced to %d, warned: %v, %v", least, first, advanced, warned, err)
		}
	}
}
