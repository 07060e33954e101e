package bench

import "math"

const (
	// searchPrecision ends a search: the lowest load that has failed is at most so many times the highest that has
	// passed.
	searchPrecision = 1.06
	// maxSecondTries bounds how often a search goes on because a failure was not confirmed.
	maxSecondTries = 2
)

// Search finds the highest load that passes a test. It doubles or halves the load until one step has passed and one has
// failed, and then bisects.
//
// One stall of the machine fails a step far below the limit, and bisecting would end just under it. So the failure that
// ends the search is tried a second time. If that passes, the search goes on above it.
type Search struct {
	Min, Max int // of the loads that Next halves or doubles to

	passed      int   // the highest load that has; 0: none
	failed      []int // the loads above that which have, falling
	confirmed   bool  // the last of them has failed twice
	secondTries int
}

// Passed returns the highest load that has passed, or 0.
func (s *Search) Passed() int { return s.passed }

// Note takes the result of a step. The caller chooses the load of the first one, and Next that of the others.
func (s *Search) Note(load int, passed bool) {
	last := len(s.failed) - 1
	again := last >= 0 && load == s.failed[last]
	if again {
		s.failed = s.failed[:last]
		s.secondTries++
	}
	if passed {
		s.passed = load
	} else {
		s.failed, s.confirmed = append(s.failed, load), again
	}
}

// Next returns the load of the next step, or 0 at the end.
func (s *Search) Next() int {
	switch {
	case s.passed == s.Max:
		return 0
	case len(s.failed) == 0:
		return min(2*s.passed, s.Max)
	}
	failed := s.failed[len(s.failed)-1]
	precise := float64(failed) <= max(searchPrecision*float64(s.passed), float64(s.passed+1))
	switch {
	case s.passed == 0 && failed/2 >= s.Min:
		return failed / 2
	case s.passed == 0, precise && (s.confirmed || s.secondTries == maxSecondTries):
		return 0
	case precise:
		return failed
	}
	return threeDigitsOf(math.Sqrt(float64(s.passed) * float64(failed)))
}

// threeDigitsOf rounds a load to three significant digits, and to at least 1.
func threeDigitsOf(load float64) int {
	unit := max(math.Pow(10, math.Floor(math.Log10(load))-2), 1)
	return max(int(math.Round(load/unit)*unit), 1)
}
