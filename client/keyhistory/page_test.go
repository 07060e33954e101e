package keyhistory

import (
	"slices"
	"strings"
	"testing"
)

// timeline has a byte for each revision: p is a put of the key, and d its delete.
type timeline struct {
	changes   string
	compacted uint64
	bytes     int
}

func (l timeline) ReadAt(revision uint64) (Version[bool], error) {
	if revision < l.compacted {
		return Version[bool]{}, ErrCompacted
	}
	if i := strings.LastIndexAny(l.changes[:revision+1], "pd"); i > 0 && l.changes[i] == 'p' {
		return Version[bool]{Revision: uint64(i), Bytes: l.bytes}, nil
	}
	return Version[bool]{}, nil
}

func (l timeline) WatchDeletes(first, _ uint64, found func(uint64)) (uint64, error) {
	if first < l.compacted {
		return l.compacted, nil
	}
	for r := first; r < uint64(len(l.changes)); r++ {
		if l.changes[r] == 'd' {
			found(r)
		}
	}
	return 0, nil
}

func TestPagesHaveEveryVersionDownToTheCutOff(t *testing.T) {
	for _, changes := range []string{"....", ".p", ".ppp..p", "..p.d..pp.dpdpdpd.."} {
		for compacted := range uint64(len(changes)) {
			for _, limit := range []int{1, 2, 3, 100} {
				var got, want []Version[bool]
				page := Page[bool]{Next: uint64(len(changes) - 1)}
				for page.Next != 0 {
					var err error
					page, err = ReadPage(timeline{changes: changes, compacted: compacted}, page.Next, limit)
					if n := len(page.Versions); err != nil || n > limit || (n == 0 && got != nil) {
						t.Fatalf("%s from %d by %d: %+v, %v", changes, compacted, limit, page, err)
					}
					got = append(got, page.Versions...)
				}
				for r, change := range slices.Backward([]byte(changes)) {
					if change != '.' && uint64(r) >= page.Compacted {
						want = append(want, Version[bool]{Revision: uint64(r), Deleted: change == 'd'})
					}
				}
				if !slices.Equal(got, want) || page.Compacted > compacted {
					t.Errorf("%s from %d by %d: %v down to %d", changes, compacted, limit, got, page.Compacted)
				}
			}
		}
	}
}

func TestLargeValuesEndAPage(t *testing.T) {
	page, err := ReadPage(timeline{changes: ".ppp", bytes: PageBytesMax / 2}, 3, 10)
	if len(page.Versions) != 2 || page.Next != 1 {
		t.Errorf("%+v, %v", page, err)
	}
}
