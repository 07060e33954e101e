package repository

// A clock that is a week ahead makes every backup look old. So a file expires only if the backup has also been seen to
// go on for long enough after it. That time is a sum of many short steps, and no leap of a clock is among them.

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// ranAfter returns for how long the chain has taken timestamps after a revision at a time. A step of more than stepMax
// does not count. One that goes back counts too, so that two writers with different clocks cancel out.
func (c *Chain) ranAfter(r shard.Revision, t instant, stepMax time.Duration) (ran time.Duration) {
	var previous instant
	for _, e := range c.events {
		if e.time == 0 || e.upTo < r || (e.upTo == r && e.time < t) {
			continue
		}
		if step := time.Duration(e.time - previous); step.Abs() <= stepMax {
			ran += step
		}
		previous = e.time
	}
	return max(ran, 0)
}

// chainAges returns for how long the backup has gone on after each chain: in the current chain, or by later chains.
//
// Single backups take no timestamps between them. There a step counts unless it is twice as long as usual. The last one
// rests on one reading of a clock, and counts only up to stepMax.
func (s *Survey) chainAges(current *Chain, stepMax time.Duration) map[*Chain]time.Duration {
	var steps []time.Duration
	for i, c := range s.Chains[1:] {
		steps = append(steps, time.Duration(c.lastActive-s.Chains[i].lastActive))
	}
	ages := map[*Chain]time.Duration{}
	if len(steps) == 0 {
		return ages
	}
	usual, ranWhole := usualStep(steps), current.ranAfter(0, 0, stepMax)
	var sum time.Duration
	for i, c := range slices.Backward(s.Chains) {
		if i < len(steps) && (steps[i].Abs() <= stepMax || (i < len(steps)-1 && steps[i].Abs() <= 2*usual)) {
			sum += steps[i]
		}
		ran := ranWhole
		if c.ID.number() >= current.ID.number() { // it was taken beside the current one
			ran = current.ranAfter(c.highest, c.lastActive, stepMax)
		}
		ages[c] = max(sum, ran)
	}
	return ages
}

// usualStep returns the median, or a longer step that recurs, as the night does between bursts of backups. Each step
// back shows that one of the long ones was a leap.
func usualStep(steps []time.Duration) time.Duration {
	const recurrences = 3
	sorted := slices.Sorted(slices.Values(steps))
	back, _ := slices.BinarySearch(sorted, 0)
	return sorted[max((len(sorted)-1)/2, len(sorted)-recurrences-back)]
}
