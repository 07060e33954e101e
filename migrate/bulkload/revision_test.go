package bulkload

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
)

const (
	day  = 24 * time.Hour
	year = 365 * day
)

var today = clockOrigin.Add(2 * year)

func writtenIn(d time.Duration, rate float64) client.Revision {
	return client.Revision(d.Seconds() * rate)
}

// Each generation is loaded three times from one state of the generation before. Each cluster writes until it is lost.
func TestGenerationsReuseNoRevisionAndStayBelowLuasLimit(t *testing.T) {
	lives := []time.Duration{time.Millisecond, time.Second, time.Minute, time.Hour, day, 10 * day}
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		now, source, seen := today, History{Highest: 5}, client.Revision(5)
		for generation := 0; now.Year() < 2070; generation++ {
			var next History
			for range 3 {
				first := source.firstRevisionAt(now)
				if first <= seen || first < source.Highest+RevisionGap || first >= luaRevisionEnd {
					t.Fatalf("seed %d: generation %d begins at %d after %d, in %d",
						seed, generation, first, seen, now.Year())
				}
				life, rate := lives[random.IntN(len(lives))], []float64{0, 100, 19_000}[random.IntN(3)]
				next = History{Highest: first + writtenIn(life/2, rate), Time: now.Add(life / 2)}
				now, seen = now.Add(life), first+writtenIn(life, rate)
			}
			source = next
		}
	}
}

func TestLoadsInARowAddOneGapEach(t *testing.T) {
	for _, dated := range []bool{true, false} {
		now, h := today.Add(40*year), History{Highest: 5}
		for generation := range client.Revision(100) {
			h = History{Highest: h.firstRevisionAt(now) + 10}
			if want := clockRevision(now) + (generation+1)*RevisionGap + 10; h.Highest != want {
				t.Fatalf("generation %d is at %d, not at %d", generation, h.Highest, want)
			}
			if now = now.Add(time.Second); dated {
				h.Time = now
			}
		}
	}
}

// A drill restores a cluster that was itself restored, and that goes on.
func TestALaterStateOfTheSourceBeginsHigher(t *testing.T) {
	begun := History{}.firstRevisionAt(today)
	early, late := today.Add(time.Minute), today.Add(time.Hour)
	seen := History{begun + 5, early}.firstRevisionAt(early) + writtenIn(late.Sub(early), 19_000)
	if first := (History{begun + 9, late}).firstRevisionAt(late); first <= seen {
		t.Errorf("%d after %d", first, seen)
	}
}

func TestRevisionsOfTheEarlierRuleAreNotReused(t *testing.T) {
	once := RevisionGap + writtenIn(today.Sub(clockOrigin), 1e6)
	for _, h := range []History{{Highest: 5}, {Highest: once}, {once, today}} {
		if first := h.firstRevisionAt(today); first <= once || first >= luaRevisionEnd {
			t.Errorf("%v begins at %d", h, first)
		}
	}
	for _, h := range []History{{Highest: 2 * once}, {2 * once, today}} {
		var warning string
		first, err := h.firstRevision(clocks{today, today}, 0, func(text string) { warning = text })
		if err != nil || first <= h.Highest || !strings.Contains(warning, "10^14") {
			t.Errorf("%v begins at %d: %q, %v", h, first, warning, err)
		}
		if again := h.firstRevisionAt(today.Add(day)); again != first+writtenIn(day, revisionsPerSecond) {
			t.Errorf("%v begins at %d, and a day later at %d", h, first, again)
		}
	}
}

func TestWrongClocks(t *testing.T) {
	right := History{}.firstRevisionAt(today)
	for _, c := range []struct {
		name                     string
		machine, cluster, source time.Duration
		least, want              client.Revision // 0: ErrClock
		quiet                    bool
	}{
		{name: "all right", source: -day, least: 7, want: right, quiet: true},
		{name: "a least revision", least: right + 1, want: right + 1, quiet: true},
		{name: "machine a little ahead", machine: time.Minute, source: -day, want: right, quiet: true},
		{name: "machine ahead", machine: 10 * year, want: right},
		{name: "machine behind", machine: -day, want: right},
		{name: "machine in 1970", machine: -57 * year, source: -day, want: right},
		{name: "machine in 2127", machine: 100 * year, source: -day, want: right},
		{name: "cluster ahead", cluster: 10 * year, want: right},
		{name: "cluster in 1970", cluster: -57 * year, source: -day, want: right},
		{name: "source ahead", source: 10 * year, want: right},
		{name: "machine and source ahead", machine: 10 * year, source: 10 * year},
		{name: "machine ahead of an old source", machine: 10 * year, source: -day},
		{name: "that and a least revision", machine: 10 * year, source: -day, least: 7, want: right},
		{name: "cluster behind an old source", cluster: -2 * day, source: -day},
		{name: "that and a least revision", cluster: -2 * day, source: -day, least: right, want: right},
		{name: "both in 2127", machine: 100 * year, cluster: 100 * year},
		{name: "that and a least revision", machine: 100 * year, cluster: 100 * year, least: right, want: right, quiet: true},
	} {
		quiet := true
		got, err := History{500, today.Add(c.source)}.firstRevision(
			clocks{today.Add(c.machine), today.Add(c.cluster)}, c.least, func(string) { quiet = false })
		if got != c.want || errors.Is(err, ErrClock) != (c.want == 0) || (err == nil && quiet != c.quiet) {
			t.Errorf("%s: %d, quiet: %v, %v; want %d", c.name, got, quiet, err, c.want)
		}
	}
}
