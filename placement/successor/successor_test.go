package successor

import "testing"

func TestOrder(t *testing.T) {
	bestFirst := []Rank{{Node: 1}, {Node: 2}, {Load: 1 << 60}, {Indexing: true}, {Away: true},
		{Slow: true}, {Draining: true}, {Lagging: true}, {Failed: true}}
	const firstUnfit = 5
	for i, a := range bestFirst {
		for j, b := range bestFirst {
			if a.Better(b) != (i < j) || a.Relieves(b) != (i < j && j >= firstUnfit) {
				t.Errorf("%+v against %+v: better %v, relieves %v", a, b, a.Better(b), a.Relieves(b))
			}
		}
	}
}
