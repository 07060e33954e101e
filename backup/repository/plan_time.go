package repository

// A time names a revision only as far as the backup's clock was right. A clock that leaps ahead skips times, and one
// that is set back shows them twice. Of two clocks that contradict each other the timestamps do not tell the right one.
// So a time is restored if the clock has shown it at one place only, and has not skipped it afterwards. That it was
// skipped before does no harm: that is a clock which was ahead, and was corrected.

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// exactPauseMax is how far two timestamps may lie apart while the backup runs. It takes one each second.
	exactPauseMax = 5 * time.Second
	// pauseMax is the longest time without a timestamp that is taken for a takeover or an election. A longer one may be
	// a leap of the clock.
	pauseMax = time.Minute
	// choicesMax bounds the revisions that a refusal offers.
	choicesMax = 6
)

func (p *Plan) chooseTime(ctx context.Context, s *Survey, windows []Window, t time.Time) error {
	var passages []passage
	var wasSetBack bool
	for _, w := range windows {
		c := s.Chain(w.Chain)
		found, err := c.findPassages(ctx, w, t)
		if err != nil {
			return err
		}
		passages, wasSetBack = append(passages, found...), wasSetBack || c.wasSetBackOver(t)
	}
	chosen, isCertain := choosePassage(passages, t, wasSetBack)
	passages = slices.DeleteFunc(passages, passage.isEnd)
	isRestorable := func(p passage) bool {
		beganAhead := p.window.FirstTime.After(p.window.LastTime)
		return p.before.Revision >= p.window.First && (beganAhead || !t.Before(p.window.FirstTime))
	}
	switch {
	case !slices.ContainsFunc(passages, isRestorable):
		return outside("the time "+formatTime(t), windows, func(w Window) bool { return t.Before(w.FirstTime) })
	case !isCertain, !isRestorable(chosen):
		return uncertain(t, passages)
	case !chosen.isExact(t) && chosen.before.Revision != chosen.after.Revision:
		p.notef("the backup took no timestamp between %s and %s, so the writes in between are not restored",
			formatMillis(chosen.before.Time), formatTime(t))
	}
	p.chain, p.stateTime = s.Chain(chosen.window.Chain), instantOf(t)
	p.Revision, p.Time, p.isInPause = chosen.before.Revision, chosen.before.Time, !chosen.isExact(t)
	return nil
}

// choosePassage returns the passage that a time stands for, or false if there is no certain one.
func choosePassage(passages []passage, t time.Time, wasSetBack bool) (passage, bool) {
	for i, chosen := range slices.Backward(passages) {
		if chosen.isExact(t) {
			contradicts := func(p passage) bool { return !p.agrees(chosen) }
			showsItToo := func(p passage) bool { return p.isExact(t) && contradicts(p) }
			return chosen, !slices.ContainsFunc(passages[i+1:], contradicts) &&
				!slices.ContainsFunc(passages[:i], showsItToo)
		}
	}
	// The time lies in a pause. Earlier windows may have ended before it.
	first := slices.IndexFunc(passages, func(p passage) bool { return !p.isEnd() })
	if first < 0 || wasSetBack {
		return passage{}, false
	}
	p := passages[first]
	isHarmless := p.after.Time.Sub(p.before.Time) <= pauseMax || p.after.Revision == p.before.Revision
	return p, isHarmless && !slices.ContainsFunc(passages[first+1:], func(o passage) bool { return !o.agrees(p) })
}

// uncertain refuses a time, and offers the revisions that it may stand for.
func uncertain(t time.Time, passages []passage) error {
	var choices []string
	for _, p := range passages {
		stamps := []Timestamp{p.before}
		if !p.isExact(t) && p.after.Revision != p.before.Revision {
			stamps = append(stamps, p.after)
		}
		for _, s := range stamps {
			if s.Revision >= p.window.First {
				choices = append(choices, fmt.Sprintf("revision %d of chain %s (%s)",
					s.Revision, p.window.Chain, formatMillis(s.Time)))
			}
		}
	}
	cause := "the backup's clock was set back over it"
	if len(passages) == 1 && !passages[0].isExact(t) {
		cause = "the backup did not run then, or its clock jumped"
	}
	return refuse(ErrUncertainTime, "the time %s does not identify a single revision: %s; the nearest are %s",
		formatTime(t), cause, strings.Join(choices[max(len(choices)-choicesMax, 0):], ", and "))
}

func formatMillis(t time.Time) string { return formatTime(t.Truncate(time.Millisecond)) }
