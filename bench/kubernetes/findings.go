package kubernetes

import (
	"fmt"
	"slices"
	"sync"
)

// finding is something that went wrong. All but failedRequest break a promise of the store.
type finding int

const (
	lostEvent finding = iota
	repeatedEvent
	reorderedEvent
	wrongEvent
	wrongAnswer
	failedRequest
	findingCount
)

// textsPerFinding bounds the examples in a report.
const textsPerFinding = 3

// findings counts what went wrong, and keeps examples. It is safe for concurrent use.
type findings struct {
	mu struct {
		sync.Mutex
		counts [findingCount]uint64
		texts  [findingCount][]string
	}
}

func (f *findings) add(what finding, count uint64, format string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.counts[what] += count
	if texts := f.mu.texts[what]; len(texts) < textsPerFinding {
		if text := fmt.Sprintf(format, args...); !slices.Contains(texts, text) {
			f.mu.texts[what] = append(texts, text)
		}
	}
}

func (f *findings) counts() [findingCount]uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.counts
}

// texts returns the examples, those of broken promises first.
func (f *findings) texts() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]string{}, slices.Concat(f.mu.texts[:]...)...)
}
