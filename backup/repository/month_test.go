package repository

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

var months = flag.Int("months", 2, "how many seeds TestMonth plays")

// The month has larger files than a real one, so that it has fewer.
const (
	monthFile  = 2 * time.Hour
	monthStamp = 5 * time.Second
	monthPage  = 16
	monthKeep  = 7 * day
)

// A moment is a timestamp in a file that is known to be durable.
type moment struct {
	Timestamp
	chain   ChainID
	real    time.Time
	setting string
}

// A month is a world whose process is killed and taken over, and whose clock leaps. world.now is what that clock shows.
type month struct {
	*world
	random  *rand.Rand
	process *locationtest.Memory
	real    time.Time
	skew    time.Duration

	moments     []moment
	setbacks    [][2]time.Time // to and from
	lastFull    time.Time
	interrupted *Plan
	counts      map[string]int
}

// TestMonth plays a month of a repository. Whatever is restored must be the model's state, and a time may be refused only if
// the clock or a pause has made it uncertain.
func TestMonth(t *testing.T) {
	cputest.Long(t)
	for seed := range *months {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			m := &month{world: newWorld(t, nil), random: rand.New(rand.NewPCG(uint64(seed), 47)), real: testStart, counts: map[string]int{}}
			m.flush()
			m.takeOver()
			for end := testStart.Add(30 * day); m.real.Before(end); {
				if err := m.work(); errors.Is(err, locationtest.ErrKilled) {
					m.takeOver()
				} else if err != nil {
					t.Fatal(err)
				}
				if m.oneIn(15) {
					m.checkOffers()
				}
			}
			if problems := must(must(Open(t.Context(), m.files, nil)).Verify(t.Context(), VerifyOptions{})).Problems; len(problems) > 0 {
				t.Errorf("problems: %v", problems)
			}
			t.Log(m.counts)
			for _, what := range []string{"takeovers", "leaps", "expired", "restored", "resumed"} {
				if m.counts[what] == 0 {
					t.Errorf("no %s", what)
				}
			}
		})
	}
}

func (m *month) oneIn(n int) bool { return m.random.IntN(n) == 0 }

// pass lets time pass, and sets the clock's error.
func (m *month) pass(d, skew time.Duration) {
	if skew < m.skew {
		m.setbacks = append(m.setbacks, [2]time.Time{m.real.Add(skew), m.real.Add(m.skew)})
	}
	m.real, m.skew = m.real.Add(d), skew
	m.now = m.real.Add(skew)
}

// leap returns the clock's next error: none if it is wrong now.
func (m *month) leap() time.Duration {
	m.counts["leaps"]++
	if m.skew != 0 {
		return 0
	}
	sizes := []time.Duration{12 * time.Second, 10 * time.Minute, 5 * time.Hour, 10 * day}
	return sizes[m.random.IntN(len(sizes))] * time.Duration(1-2*m.random.IntN(2))
}

func (m *month) change() {
	key := string(rune('a' + m.random.IntN(26)))
	m.write([]string{"-" + key, fmt.Sprint(key, "=", m.revision), fmt.Sprint(key, "=")}[m.random.IntN(3)])
}

// takeOver starts another process after a pause. Its clock may differ, and now and then the chain has broken.
func (m *month) takeOver() {
	m.counts["takeovers"]++
	ctx, skew := m.t.Context(), m.skew
	if m.oneIn(3) {
		skew = m.leap()
	}
	m.pass([]time.Duration{time.Second, 15 * time.Second, time.Hour}[m.random.IntN(3)], skew)
	m.change()
	m.process = m.files.Share()
	m.process.PageFiles = monthPage
	m.repository = must(Open(ctx, m.process, nil))
	chain := must(m.repository.ChainEnd(ctx, m.writer.Chain()))
	m.writer, m.position, m.lastFull = chain.Writer(), chain.Position(), time.Time{}
	if usable := chain.usable(); len(usable) > 0 {
		m.lastFull = usable[0].Time
	}
	if m.oneIn(12) {
		m.newChain()
		m.lastFull = time.Time{}
	}
	m.writeState(m.settings)
	m.record(monthStamp)
	m.process.KillAfter(1 + m.random.IntN(80)) // the last of these takes effect, and its answer is lost
}

// work writes a file of events, and a full backup if one is due.
func (m *month) work() (err error) {
	defer func() {
		if r := recover(); r != nil {
			if err, _ = r.(error); err == nil {
				panic(r)
			}
		}
	}()
	m.record(monthFile)
	if m.now.Sub(m.lastFull).Abs() < day {
		return nil
	}
	full := &Manifest{Start: m.position}
	m.copyRange(full, "", "m")
	m.change()
	m.copyRange(full, "m", "")
	m.record(monthStamp)
	full.Time, m.lastFull = m.now, m.now
	check(m.writer.WriteManifest(m.t.Context(), *full))
	m.record(monthStamp)
	expired, err := m.repository.Expire(m.t.Context(), ExpireOptions{Chain: m.writer.Chain(), Keep: monthKeep, Now: m.now, stepMax: monthFile + time.Minute})
	m.counts["expired"] += expired.FullBackups
	return err
}

// record takes timestamps for some time, and writes them with the events. The cluster is idle in a third of the files.
func (m *month) record(d time.Duration) {
	const stamps = int(monthFile / monthStamp)
	events, first, isIdle := Events{After: m.position, Counter: 1}, len(m.moments), m.oneIn(3)
	moments := m.moments
	for range d / monthStamp {
		skew := m.skew
		if m.oneIn(60*stamps) || (skew != 0 && m.oneIn(4*stamps)) {
			skew = m.leap()
		}
		m.pass(monthStamp, skew)
		if !isIdle && m.oneIn(stamps/2) {
			m.change()
		}
		if m.oneIn(4 * stamps) {
			m.set("x", m.real.String())
		}
		moments = append(moments, moment{Timestamp{m.revision, m.now}, m.writer.Chain(), m.real, m.settings["x"]})
	}
	for _, moment := range moments[first:] {
		events.Timestamps = append(events.Timestamps, moment.Timestamp)
	}
	events.UpTo = m.revision
	files := len(m.names("/events/"))
	defer func() {
		if len(m.names("/events/")) > files { // also if the answer is lost
			m.moments, m.position = moments, m.revision
		}
	}()
	m.writeEvents(events)
}

// checkOffers tries times that a Survey offers, and true times.
func (m *month) checkOffers() {
	windows := must(must(Open(m.t.Context(), m.files, nil)).Survey(m.t.Context())).Windows()
	if len(windows) == 0 {
		return
	}
	isOffered := func(at moment) bool {
		return slices.ContainsFunc(windows, func(w Window) bool { return w.Chain == at.chain && w.First <= at.Revision && at.Revision <= w.Last })
	}
	m.checkKept(isOffered)
	first, _ := slices.BinarySearchFunc(m.moments, windows[0].First, func(at moment, r shard.Revision) int { return int(at.Revision) - int(r) })
	moments := m.moments[first:]
	w, at := windows[m.random.IntN(len(windows))], moments[m.random.IntN(len(moments))]
	for _, t := range []time.Time{w.FirstTime, w.LastTime, at.Time.Add(time.Second), at.real} {
		m.checkTime(t, windows, moments, isOffered)
	}
	r := w.First + shard.Revision(m.random.Uint64N(uint64(w.Last-w.First)+1))
	m.checkRestore([]Goal{{Revision: r}, {}}[m.random.IntN(2)], isOffered)
}

// checkKept fails if a moment of the last days has expired. Each short leap of the clock may count as time that has passed.
func (m *month) checkKept(isOffered func(moment) bool) {
	i, _ := slices.BinarySearchFunc(m.moments, m.real.Add(-monthKeep+2*monthFile), func(at moment, t time.Time) int { return at.real.Compare(t) })
	at := m.moments[i]
	began := m.moments[slices.IndexFunc(m.moments, func(o moment) bool { return o.chain == at.chain })]
	if !isOffered(at) && at.real.Sub(began.real) > 4*monthFile && m.moments[min(i+100, len(m.moments)-1)].chain == at.chain {
		m.t.Fatalf("on %v revision %d of %v has expired", m.real, at.Revision, at.real)
	}
}

var offeredRevision = regexp.MustCompile(`revision (\d+) of chain (\S+)`)

func (m *month) plan(goal Goal) (*Plan, error) {
	files := m.files.Share()
	files.PageFiles = monthPage
	return must(Open(m.t.Context(), files, nil)).Plan(m.t.Context(), goal, testCluster)
}

func (m *month) checkTime(t time.Time, windows []Window, moments []moment, isOffered func(moment) bool) {
	var showing []moment // the clock showed t before the next timestamp
	var paused *moment
	for i, at := range moments {
		if at.Time.After(t) || (!at.Time.Equal(t) && (i+1 == len(moments) || !moments[i+1].Time.After(t))) || !isOffered(at) {
			continue
		}
		if at.Time.Equal(t) || (moments[i+1].chain == at.chain && moments[i+1].Time.Sub(at.Time) <= monthStamp) {
			showing = append(showing, at)
		} else {
			paused = &moments[i]
		}
	}
	wasSetBack := slices.ContainsFunc(m.setbacks, func(s [2]time.Time) bool {
		return !t.Before(s[0].Add(-2*time.Hour)) && !t.After(s[1].Add(2*time.Hour)) // a pause may precede it
	})

	p, err := m.plan(Goal{Time: t})
	switch {
	case err == nil:
		m.counts["times"]++
		// Timestamps lie seconds apart, so two that show one time may have neighbouring revisions.
		isRight := func(at moment) bool { return at.Revision <= p.Revision+1 && p.Revision <= at.Revision+1 }
		isChosen := func(at moment) bool { return at.Revision == p.Revision }
		isExact := slices.ContainsFunc(showing, isChosen) && !slices.ContainsFunc(showing, func(at moment) bool { return !isRight(at) })
		if !isExact && (len(showing) > 0 || paused == nil || !isChosen(*paused)) {
			m.t.Fatalf("%v restores revision %d; the clock showed it at %v, and passed it after %v", t, p.Revision, showing, paused)
		}
		if isExact && len(m.setbacks) == 0 && p.Settings["x"] != showing[0].setting {
			m.t.Fatalf("%v restores the setting %q, want %v", t, p.Settings["x"], showing[0])
		}
	case len(showing) > 0 && !wasSetBack:
		m.t.Fatalf("%v was shown at %v: %v", t, showing, err)
	case errors.Is(err, ErrUncertainTime):
		m.counts["uncertain"]++
		offers := offeredRevision.FindAllStringSubmatch(err.Error(), -1)
		if len(offers) == 0 {
			m.t.Fatalf("a dead end: %v", err)
		}
		for _, offer := range offers {
			must(m.plan(Goal{Chain: ChainID(offer[2]), Revision: shard.Revision(must(strconv.Atoi(offer[1])))}))
		}
	case !errors.Is(err, ErrOutsideWindows), slices.ContainsFunc(windows, func(w Window) bool { return !t.Before(w.FirstTime) && !t.After(w.LastTime) }):
		m.t.Fatalf("%v with the windows %v: %v", t, windows, err)
	}
}

// checkRestore first completes the restore that was interrupted the last time, as package restore does. Then it interrupts another.
func (m *month) checkRestore(goal Goal, isOffered func(moment) bool) {
	if p := m.interrupted; p != nil && isOffered(moment{Timestamp: Timestamp{Revision: p.Revision}, chain: p.Chain}) {
		m.wantRestored(Goal{Chain: p.Chain, Revision: p.Revision}, p.Revision)
		m.counts["resumed"]++
	}
	files := m.files.Share()
	files.PageFiles = monthPage
	p := must(must(Open(m.t.Context(), files, nil)).Plan(m.t.Context(), goal, testCluster))
	newest := m.moments[len(m.moments)-1]
	if goal.Revision == 0 && isOffered(newest) && p.Revision != newest.Revision {
		m.t.Fatalf("the newest revision is %d, want %d", p.Revision, newest.Revision)
	}
	if m.interrupted = nil; m.oneIn(2) {
		m.wantRestored(goal, max(goal.Revision, p.Revision))
		m.counts["restored"]++
		return
	}
	files.KillAfter(0)
	reader, err := p.Open(m.t.Context(), ReadOptions{})
	if err == nil {
		for _, err = range reader.Keys(m.t.Context(), nil, nil) {
		}
		check(reader.Close())
	}
	wantError(m.t, err, locationtest.ErrKilled)
	m.interrupted = p
}
