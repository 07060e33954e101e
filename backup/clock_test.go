package backup

import (
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

func TestClockOutvotesALeap(t *testing.T) {
	const h = time.Hour
	type errors struct{ machine, cluster, want time.Duration }
	for name, test := range map[string]struct {
		lead  *time.Duration
		steps []errors
	}{
		"the machine leaps and returns": {nil, []errors{{}, {h, 0, 0}, {-h, 0, 0}, {}}},
		"a node leaps and returns":      {nil, []errors{{}, {0, h, 0}, {0, -h, 0}, {}}},
		"both leap, or were suspended":  {nil, []errors{{}, {h, h, h}, {}}},
		"wrong from the start":          {nil, []errors{{h, 0, h}, {h, 0, h}, {}}},
		"a standby that is behind":      {new(time.Duration), []errors{{-10 * time.Second, 0, 0}}},
		"a cluster that was behind":     {new(h), []errors{{0, -h, 0}}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var e errors
			c := &clock{machine: func() time.Time { return time.Now().Add(e.machine) }, lead: test.lead}
			for _, e = range test.steps {
				time.Sleep(time.Minute)
				c.compare(time.Now().Add(e.cluster).UnixNano(), time.Now())
				if got := time.Until(c.now()); got != e.want || c.isDoubtful(c.now()) || (c.trouble() == "") != (e.machine == e.cluster) {
					t.Errorf("%s: with %v it is off by %v, and says %q", name, e, got, c.trouble())
				}
			}
		})
	}
}

func TestLateAnswerDoesNotSetTheClockBack(t *testing.T) {
	for _, delay := range []time.Duration{clockAnswerMax / 2, 5 * clockAnswerMax} {
		synctest.Test(t, func(t *testing.T) {
			var wrong time.Duration
			c := &clock{machine: func() time.Time { return time.Now().Add(wrong) }}
			c.compare(time.Now().UnixNano(), time.Now())
			for _, wrong = range []time.Duration{time.Hour, 0} {
				asked := time.Now()
				time.Sleep(delay)
				c.compare(asked.UnixNano(), asked)
				if off := time.Until(c.now()); off != 0 {
					t.Errorf("with a machine that is %v ahead and an answer after %v it is off by %v", wrong, delay, off)
				}
			}
		})
	}
}

func TestWrongClockDoesNotEnterTheBackup(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	var wrong, leap atomic.Int64
	skewed := func(cfg *Config) {
		cfg.now = func() time.Time {
			if leap.Load() != 0 && strings.Contains(string(debug.Stack()), "readTimestamp") { // the worst moment
				wrong.Add(leap.Swap(0))
			}
			return time.Now().Add(time.Duration(wrong.Load()))
		}
	}
	check := func(side string) {
		t.Helper()
		h.awaitRecord("the clock is reported", func(b *pb.Backup) bool { return strings.Contains(b.Trouble, side) })
		want, at := h.write(5), time.Now()
		b := h.awaitRecord("it is saved", func(b *pb.Backup) bool { return b.RestorableRevision >= uint64(want) })
		if off := time.Unix(0, b.RestorableUnixNanos).Sub(at); off.Abs() > time.Minute {
			t.Fatalf("%s: the timestamp is off by %v", side, off)
		}
		if plan, _, _ := h.restore(repository.Goal{Time: time.Unix(0, b.RestorableUnixNanos)}); plan.Revision < want {
			t.Errorf("%s: revision %d is restored, want %d", side, plan.Revision, want)
		}
	}
	p := h.start(skewed)
	h.awaitRestorable()
	leap.Store(int64(2 * time.Hour))
	check("ahead")
	p.stop()
	wrong.Store(int64(-2 * time.Hour))
	h.start(skewed)
	check("behind")
}
