package server

import "testing"

func TestShareDescriptors(t *testing.T) {
	for _, c := range []struct {
		limit               uint64
		tables, connections int
	}{{1 << 62, 16_000, 1<<20 - 16_096}, {65536, 16_000, 49_440}, {4096, 2000, 2000}, {1024, 464, 464}, {256, 80, 80}, {64, 64, 16}} {
		if tables, connections := shareDescriptors(c.limit); tables != c.tables || connections != c.connections {
			t.Errorf("of %d: %d tables and %d connections, want %d and %d", c.limit, tables, connections, c.tables, c.connections)
		}
	}
}
