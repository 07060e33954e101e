package bench

import "testing"

const maxLoad = 5_000_000

func TestSearch(t *testing.T) {
	for _, test := range []struct{ start, limit, maxSteps int }{
		{5000, 0, 7}, {5000, 90, 12}, {5000, 5000, 7}, {5000, 13_000, 8}, {5000, 39_000, 9}, {1, 3, 5},
		{5000, 2 * maxLoad, 11},
	} {
		s := Search{Min: 50, Max: maxLoad}
		steps := 0
		for load := test.start; load != 0 && steps < 100; load = s.Next() {
			s.Note(load, load <= test.limit)
			steps++
		}
		if limit := min(test.limit, maxLoad); s.passed > limit || float64(s.passed)*searchPrecision < float64(limit) ||
			steps > test.maxSteps {
			t.Errorf("%+v: found %d in %d steps", test, s.passed, steps)
		}
	}
}

func TestSearchOutlastsAStall(t *testing.T) {
	s := Search{Min: 50, Max: maxLoad}
	for load, step := 5000, 0; load != 0; load, step = s.Next(), step+1 {
		s.Note(load, step != 1 && load <= 30_000)
	}
	if s.passed > 30_000 || float64(s.passed)*searchPrecision < 30_000 {
		t.Errorf("%+v", s)
	}
}
