package loglimit

import (
	"strconv"
	"testing"
	"time"
)

func TestEachKeyHasItsLinesAndItsCount(t *testing.T) {
	l := New(2, 10*time.Second)
	for i, line := range []struct {
		key     string
		second  time.Duration
		omitted int
		ok      bool
	}{
		{"a", 0, 0, true}, {"a", 1, 0, true}, {"a", 2, 0, false}, {"b", 5, 0, true}, {"a", 9, 0, false},
		{"a", 10, 2, true}, {"a", 10, 0, true}, {"a", 10, 0, false},
		{"b", 14, 0, true}, {"b", 14, 0, false}, {"b", 15, 1, true},
		{"a", 3600, 1, true}, {"a", 7200, 0, true},
	} {
		omitted, ok := l.Allow(line.key, time.Time{}.Add(line.second*time.Second))
		if omitted != line.omitted || ok != line.ok {
			t.Errorf("line %d: got %d, %v; want %+v", i, omitted, ok, line)
		}
	}
}

func TestThousandsOfKeysAreLimited(t *testing.T) {
	l := New(1, time.Minute)
	for round := range 3 {
		for key := range 10 * keysKept {
			if _, ok := l.Allow(strconv.Itoa(key), time.Time{}); ok != (round == 0) {
				t.Fatalf("round %d, key %d: %v", round, key, ok)
			}
		}
	}
}

func TestKeysAreBounded(t *testing.T) {
	for pause, bound := range map[time.Duration]int{time.Second: keysKept, 0: 2 * keysMax} {
		l, now := New(1, time.Minute), time.Time{}
		for key := range 3 * keysMax {
			now = now.Add(pause)
			if l.Allow(strconv.Itoa(key), now); len(l.current) > bound {
				t.Fatalf("%d keys, with a new one every %v", len(l.current), pause)
			}
		}
	}
}
