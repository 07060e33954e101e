package keyhistory

import (
	"math"
	"reflect"
	"sort"
	"strings"
	"testing"
)

// history is a Replayer that counts its requests, and the versions that it sends.
type history struct {
	versions       []Version[bool] // oldest first
	compacted      uint64
	requests, sent int
}

// historyOf takes the changes of a timeline.
func historyOf(changes string, bytes int) *history {
	h := new(history)
	var put Version[bool]
	for r, change := range changes {
		switch change {
		case 'p':
			if put.Number == 0 {
				put.Created = uint64(r)
			}
			put.Revision, put.Number, put.Bytes = uint64(r), put.Number+1, bytes
			h.versions = append(h.versions, put)
		case 'd':
			put.Number = 0
			h.versions = append(h.versions, Version[bool]{Revision: uint64(r), Deleted: true})
		}
	}
	return h
}

func (h *history) upTo(revision uint64) int {
	return sort.Search(len(h.versions), func(i int) bool { return h.versions[i].Revision > revision })
}

func (h *history) ReadAt(revision uint64) (v Version[bool], err error) {
	h.requests++
	if revision < h.compacted {
		return v, ErrCompacted
	}
	if n := h.upTo(revision); n > 0 && !h.versions[n-1].Deleted {
		h.sent++
		v = h.versions[n-1]
	}
	return v, nil
}

func (h *history) Replay(first, last uint64, _ int, found func(Version[bool]) bool) (uint64, error) {
	h.requests++
	if first < h.compacted {
		return h.compacted, nil
	}
	for _, v := range h.versions[h.upTo(first-1):h.upTo(last)] {
		h.sent++
		if !found(v) {
			break
		}
	}
	return 0, nil
}

func (h *history) WatchDeletes(first, last uint64, found func(uint64)) (uint64, error) {
	return h.Replay(first, last, 0, func(v Version[bool]) bool {
		if v.Deleted {
			found(v.Revision)
		}
		return true
	})
}

func TestReplayedPagesAreThoseThatAreRead(t *testing.T) {
	long := "." + strings.Repeat("p", 30) + strings.Repeat(".", 20) + strings.Repeat("ppd.", 9) + "p....p"
	for _, changes := range []string{"....", ".p", ".ppp..p", "..p.d..pp.dpdpdpd..", long} {
		for _, bytes := range []int{0, pageBytesMax / 5} {
			h := historyOf(changes, bytes)
			for h.compacted = range uint64(len(changes)) {
				for revision := range uint64(len(changes)) {
					for _, limit := range []int{1, 3, 4, 10, math.MaxInt} {
						want, _ := ReadPage(h, revision, limit)
						if got, err := ReplayPage(h, revision, limit); err != nil || !reflect.DeepEqual(got, want) {
							t.Fatalf("%s from %d to %d by %d: %+v, %v; want %+v",
								changes, h.compacted, revision, limit, got, err, want)
						}
					}
				}
			}
		}
	}
}

func TestCostOfAReplayedPage(t *testing.T) {
	burst, sparse := strings.Repeat("p", 50_000), strings.Repeat("p"+strings.Repeat(".", 999), 300)
	for _, x := range []struct {
		name, changes       string
		bytes               int
		requests, sentRatio int // at most, for any page
	}{
		{"a short history", "." + strings.Repeat("p..", 999), 0, 2, 1},
		{"an even rate", "." + strings.Repeat("p..", 50_000), 0, 3, 2},
		{"large values", "." + strings.Repeat("p..", 5000), 100 << 10, 3, 2},
		{"many lives", "." + strings.Repeat("ppd", 10_000), 0, 4, 4},
		{"a burst at the end", "." + sparse + burst, 0, 10, 8},
		{"a burst at the start", "." + burst + sparse, 0, 40, 20},
	} {
		h, listed := historyOf(x.changes, x.bytes), 0
		for next := uint64(len(x.changes)); next != 0; {
			h.requests, h.sent = 0, 0
			page, err := ReplayPage(h, next, 1000)
			if err != nil || h.requests > x.requests || h.sent > x.sentRatio*len(page.Versions) {
				t.Fatalf("%s at %d: %d versions for %d sent ones in %d requests, %v",
					x.name, next, len(page.Versions), h.sent, h.requests, err)
			}
			next, listed = page.Next, listed+len(page.Versions)
		}
		if listed != len(h.versions) {
			t.Errorf("%s: %d of %d versions", x.name, listed, len(h.versions))
		}
	}
}
