package repository

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

const day = 24 * time.Hour

func (w *world) expireOptions(keep time.Duration) ExpireOptions {
	return ExpireOptions{Chain: w.writer.Chain(), Keep: keep, Now: w.now, stepMax: 2 * day}
}

func (w *world) expire(keep time.Duration) Expired {
	return must(w.repository.Expire(w.t.Context(), w.expireOptions(keep)))
}

// daily makes a full backup on each of some days. Each takes two revisions, which change a key that it has already copied.
func (w *world) daily(days int) {
	for range days {
		w.now = w.now.Add(day)
		w.set("day", w.now.String())
		w.fullBackup("a="+w.now.String(), "x=1")
	}
}

func TestExpireKeepsWhatKeepNeeds(t *testing.T) {
	w := newWorld(t, nil)
	w.daily(6) // they end at the revisions 3, 5, ... 13
	if expired := w.expire(7 * day); expired != (Expired{}) {
		t.Errorf("%+v", expired)
	}
	if expired := w.expire(2*day + time.Hour); expired.FullBackups != 2 {
		t.Errorf("%+v", expired)
	}
	w.wantWindows(7, 13)
	w.wantSound()
	_, err := w.restore(Goal{Time: w.now.Add(-2*day - time.Hour)})
	wantError(t, err, ErrUncertainTime, "revision 7 of")

	w.now = w.now.AddDate(10, 0, 0)
	w.expire(day)
	w.wantWindows(11, 13)
	w.wantSound()
	if ranges, marks, settings := w.names("range"), w.names("expired"), w.names("settings"); len(ranges) != 4 || len(marks) != 1 || len(settings) > 3 {
		t.Errorf("left: %q", w.names(""))
	}
}

// Another process takes longer for a full backup than this one for two.
func TestExpireDuringCopy(t *testing.T) {
	w := newWorld(t, nil)
	w.daily(2)
	slow, other := &Manifest{Start: w.revision, Time: w.now}, w.survey().Chains[0].Writer()
	w.copyRange(slow, "", "m")
	check(other.WritePartialManifest(t.Context(), *slow))
	w.step("a=during")
	w.fullBackup("a=1")
	w.fullBackup("a=2")
	if expired := w.expire(0); expired.FullBackups != 1 {
		t.Errorf("%+v", expired)
	}
	w.copyRange(slow, "m", "")
	w.finish(slow)
	w.wantSound()
	if n := len(w.survey().Chains[0].usable()); n != 4 {
		t.Errorf("%d full backups", n)
	}
}

func TestOrphansExpire(t *testing.T) {
	w := newWorld(t, nil)
	w.daily(1)
	killed := &Manifest{Start: w.revision, Time: w.now}
	orphans := []string{w.copyRange(killed, "", "m")}
	check(w.survey().Chains[0].Writer().WritePartialManifest(t.Context(), *killed))
	var b Builder
	b.AddEvent(w.history[0])
	orphans = append(orphans, w.put(must(w.writer.SealOverflow(&b, nil))), w.names("partial")[0])
	w.step("a=1")
	w.daily(2)
	w.expire(0)
	for _, name := range orphans {
		if slices.Contains(w.names(""), name) {
			t.Errorf("%s stays", name)
		}
	}
	w.wantSound()
}

func TestIdleClusterExpires(t *testing.T) {
	w := newWorld(t, nil)
	w.step("a=1")
	var files []int
	for range 6 {
		w.now = w.now.Add(day)
		w.set("day", w.now.String())
		w.fullBackup()
		w.expire(time.Hour)
		w.wantSound()
		files = append(files, len(w.names("")))
	}
	if files[5] != files[2] {
		t.Errorf("files after each day: %v", files)
	}
	w.wantRestored(Goal{Time: w.now.Add(-time.Hour)}, 2)
}

func TestNothingExpiresByALeapOfTheClock(t *testing.T) {
	const keep = 100 * time.Second
	for _, isSingle := range []bool{false, true} {
		w := newWorld(t, nil)
		var expired Expired
		for i := range 16 {
			if w.now = w.now.Add(8 * time.Second); i == 4 || i == 6 {
				w.now = w.now.Add(30 * day)
			}
			if isSingle {
				w.newChain()
			}
			w.write("a=1")
			w.fullBackup()
			expired = must(w.repository.Expire(t.Context(), ExpireOptions{Chain: w.writer.Chain(), Keep: keep, Now: w.now}))
			if i < 10 && expired.FullBackups > 0 {
				t.Fatalf("single %t: after %d s: %+v", isSingle, 10*i, expired)
			}
		}
		if expired.FullBackups == 0 {
			t.Errorf("single %t: in the end: %+v", isSingle, expired)
		}
	}
}

// Most steps are short here, as with a backup before and after each job of a night.
func TestSingleBackupsInBurstsExpire(t *testing.T) {
	const keep, perNight = 4 * day, 3
	w := newWorld(t, nil)
	for range 9 {
		w.now = w.now.Add(day)
		for range perNight {
			w.now = w.now.Add(5 * time.Minute)
			w.newChain()
			w.write("a=1")
			w.fullBackup()
			must(w.repository.Expire(t.Context(), ExpireOptions{Chain: w.writer.Chain(), Keep: keep, Now: w.now}))
		}
	}
	if age := w.now.Sub(w.survey().Windows()[0].LastTime); age < keep-day || age > keep+day {
		t.Errorf("the oldest backup has the age %v", age)
	}
}

func TestOtherChainsExpire(t *testing.T) {
	w := newWorld(t, nil)
	var chains []ChainID
	for range 4 {
		w.daily(1)
		chains = append(chains, w.writer.Chain())
		w.newChain()
	}
	copying := w.writer.Chain()
	w.newChain()
	_, err := w.repository.Expire(t.Context(), w.expireOptions(0))
	wantError(t, err, ErrNothingRestorable)

	w.fullBackup()
	o := w.expireOptions(0)
	o.Spare = chains[1]
	if expired := must(w.repository.Expire(t.Context(), o)); expired.Chains != 2 {
		t.Errorf("%+v", expired)
	}
	var left []ChainID
	for _, c := range w.survey().Chains {
		left = append(left, c.ID)
	}
	slices.Sort(left)
	if want := []ChainID{chains[1], chains[3], copying, w.writer.Chain()}; !slices.Equal(left, want) {
		t.Errorf("got %v, want %v", left, want)
	}
	w.wantSound()
}

// The continuous backup keeps a month, and its chain broke ten days ago. A single one is taken with a week.
func TestSingleBackupSparesEarlierChainsOfTheContinuousOne(t *testing.T) {
	w := newWorld(t, nil)
	w.daily(1)
	w.writeEvents(Events{After: w.revision, UpTo: w.revision, Timestamps: []Timestamp{{w.revision, w.now.Add(time.Second)}}, Counter: 7})
	w.newChain()
	w.daily(10)
	continuous := w.writer.Chain()
	w.newChain()
	w.fullBackup()
	o := w.expireOptions(7 * day)
	o.Spare = continuous
	if expired := must(w.repository.Expire(t.Context(), o)); expired != (Expired{}) {
		t.Errorf("%+v", expired)
	}
	o.Chain, o.Spare = continuous, ""
	if expired := must(w.repository.Expire(t.Context(), o)); expired.Chains != 1 {
		t.Errorf("the continuous backup itself: %+v", expired)
	}
}

func TestNothingExpiresForDamagedBackup(t *testing.T) {
	for _, kind := range []string{"range", "overflow", "policy"} {
		w := newWorld(t, nil)
		w.daily(1)
		m := &Manifest{Start: w.revision}
		w.step("a=1", "b=1", "c=1", "d=1")
		name := w.copyRange(m, "", "")
		w.finish(m)
		w.daily(1)
		if kind != "range" {
			name = w.names(kind)[0]
		}
		w.files.Flip(name, 40)
		before := w.names("")
		_, err := w.repository.Expire(t.Context(), w.expireOptions(0))
		wantError(t, err, ErrDamaged, name)
		if !slices.Equal(w.names(""), before) {
			t.Errorf("%s is damaged, and files were deleted", name)
		}
	}
}

func TestExpireKilledAtEveryFile(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	w := newWorld(t, nil)
	w.daily(1)
	w.newChain()
	w.daily(3)
	intact := w.files.Clone()
	w.expire(0)
	want := w.names("")
	for n := 1; ; n++ {
		w.files = intact.Clone()
		w.repository = must(Open(t.Context(), w.files, nil))
		process := w.files.Share()
		r := must(Open(t.Context(), process, nil))
		process.KillAfter(n)
		if _, err := r.Expire(t.Context(), w.expireOptions(0)); !errors.Is(err, locationtest.ErrKilled) {
			check(err)
			return
		}
		if problems := w.verify().Problems; len(problems) > 0 {
			t.Fatalf("killed at %d: %v", n, problems)
		}
		w.wantRestored(Goal{Revision: 7}, 7)
		if w.expire(0); !slices.Equal(w.names(""), want) {
			t.Fatalf("killed at %d: the next expiry leaves %q, want %q", n, w.names(""), want)
		}
	}
}
