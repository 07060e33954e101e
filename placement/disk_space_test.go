package placement

import "testing"

func TestDiskPressure(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	for _, c := range []struct {
		name                string
		capacity, available uint64
		limits              Limits
		from, upTo          float64
	}{
		{"unknown", 0, 0, Limits{}, 0, 0},
		{"half full", 100 * gib, 50 * gib, Limits{}, -10, 0},
		{"low on space", 100 * gib, 20 * gib, Limits{}, 0, 0},
		{"in the middle", 100 * gib, 12 * gib, Limits{}, 0.4, 0.6},
		{"full", 100 * gib, 4*gib - 1, Limits{}, 1, 1},
		{"a large disk has an absolute reserve", 10_000 * gib, 5 * gib, Limits{}, 0.9, 0.9999},
		{"a small disk needs more than its share", 300 * mib, 37 * mib, Limits{}, 1, 1},
		{"a small disk, before that", 300 * mib, 38 * mib, Limits{}, 0.9, 0.9999},
		{"other settings", 10 * gib, 45 * gib / 10, Limits{LowSpace: 40, FullSpace: 70}, 0.49, 0.51},
		{"low above full", 300 * mib, 38 * mib, Limits{LowSpace: 99, FullSpace: 95}, 0, 0},
	} {
		if p := c.limits.DiskPressure(c.capacity, c.available); p < c.from || p > c.upTo {
			t.Errorf("%s: %v, want %v to %v", c.name, p, c.from, c.upTo)
		}
	}
}

func TestStorePressure(t *testing.T) {
	const gib = 1 << 30
	for _, c := range []struct {
		name                       string
		capacity, available, store uint64
		from, upTo                 float64
	}{
		{"an empty store, and 81 % of other files", 1000 * gib, 190 * gib, 0, 0, 0},
		{"a small store, and 99 % of other files", 1000 * gib, 10 * gib, gib, 0, 0},
		{"room for half of the store", 1000 * gib, 10 * gib, 12 * gib, 0.5, 0.5},
		{"the store fills the disk itself", 100 * gib, 12 * gib, 88 * gib, 0.5, 0.5},
		{"a large store on a disk that is not low", 100 * gib, 25 * gib, 75 * gib, 0, 0},
		{"an empty store on a full disk", 1000 * gib, gib, 0, 1, 1},
	} {
		if p := max(Limits{}.StorePressure(c.capacity, c.available, c.store), 0); p < c.from || p > c.upTo {
			t.Errorf("%s: %v, want %v to %v", c.name, p, c.from, c.upTo)
		}
	}
}
