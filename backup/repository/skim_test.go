package repository

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sort"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// A run is files of one folder that have only names.
type run struct {
	files int
	name  func(i int) string // ascends
}

// agedBucket adds runs to a location, and counts the pages of its listings. Each takes a second of a synctest's clock, so
// the time that passes is the number of pages that were listed one after the other.
type agedBucket struct {
	location.Location
	runs  []run // each precedes the real files of its folder
	pages atomic.Int64
}

func (b *agedBucket) skipper() location.Skipper {
	return location.Skipper{Location: b, PageFiles: location.PageFiles}
}

func (b *agedBucket) Folders(ctx context.Context) ([]string, error) { return b.skipper().Folders(ctx) }

func (b *agedBucket) Tail(ctx context.Context, prefix string, border location.Border) (location.Tail, error) {
	return b.skipper().Tail(ctx, prefix, border)
}

func (b *agedBucket) List(ctx context.Context, prefix string) iter.Seq2[location.File, error] {
	return b.ListAfter(ctx, prefix, "")
}

func (b *agedBucket) ListAfter(ctx context.Context, prefix, after string) iter.Seq2[location.File, error] {
	return func(yield func(location.File, error) bool) {
		for b.pages.Add(1) < 1000 {
			time.Sleep(time.Second)
			page := b.page(ctx, prefix, after)
			for _, file := range page {
				if !yield(file, nil) {
					return
				}
			}
			if len(page) < location.PageFiles {
				return
			}
			after = page[len(page)-1].Name
		}
		yield(location.File{}, fmt.Errorf("%d pages were listed", b.pages.Load()))
	}
}

func (b *agedBucket) page(ctx context.Context, prefix, after string) (page []location.File) {
	for file := range b.Location.ListAfter(ctx, prefix, after) {
		page = append(page, file)
	}
	for _, r := range b.runs {
		first := sort.Search(r.files, func(i int) bool { return r.name(i) > max(after, prefix) })
		for i := first; i < min(first+location.PageFiles, r.files) && strings.HasPrefix(r.name(i), prefix); i++ {
			page = append(page, location.File{Name: r.name(i)})
		}
	}
	slices.SortFunc(page, func(a, b location.File) int { return strings.Compare(a.Name, b.Name) })
	return page[:min(len(page), location.PageFiles)]
}

// agedWorld returns a world whose last minute is real, after a file for each of some seconds and state for each minute.
func agedWorld(t *testing.T, seconds, revisionsPerSecond int, inEarlierChain bool) (*world, *agedBucket) {
	w := newWorld(t, nil)
	old := w.writer.Chain()
	revision := func(i int) shard.Revision { return shard.Revision(2 + i*revisionsPerSecond) }
	second := func(i int) instant { return instantOf(at(float64(i + 1))) }
	runs := []run{
		{seconds, func(i int) string { return fullName(old, eventsName{revision(i), revision(i + 1), second(i), 1}) }},
		{seconds / 60, func(i int) string {
			return fullName(old, stateName{sectionShards, revision(60 * i), second(60 * i), 1})
		}},
	}
	w.revision, w.position, w.now = revision(seconds), revision(seconds), at(float64(seconds+1))
	if inEarlierChain {
		w.newChain()
	}
	w.writeState(Shards{{ConfVersion: 2}})
	w.flush()
	w.fullBackup("a=1")
	for range 60 {
		w.step("a=2")
	}
	return w, &agedBucket{Location: w.files, runs: runs}
}

func TestAMonthTakesAtMostTwiceAsLongAsAnHour(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	warm := newWorld(t, nil) // Zstandard makes its channels at the first use, which must not be in a synctest
	warm.fullBackup("a=" + strings.Repeat("1", 1000))
	warm.wantRestored(Goal{}, 2)
	measure := func(seconds, revisionsPerSecond int, inEarlierChain bool) (rounds, pages []int64) {
		synctest.Test(t, func(t *testing.T) {
			w, bucket := agedWorld(t, seconds, revisionsPerSecond, inEarlierChain)
			r := must(Open(t.Context(), bucket, nil))
			planned := func(goal Goal) func() shard.Revision {
				return func() shard.Revision { return must(r.Plan(t.Context(), goal, testCluster)).Revision }
			}
			for i, begin := range []func() shard.Revision{
				func() shard.Revision { return must(r.ChainEnd(t.Context(), w.writer.Chain())).Position() },
				planned(Goal{}), planned(Goal{Revision: w.revision - 30}), planned(Goal{Time: w.now.Add(-30 * time.Second)}),
				func() shard.Revision {
					_, err := r.Plan(t.Context(), Goal{Time: w.now.Add(time.Second)}, testCluster)
					wantError(t, err, ErrOutsideWindows, "after the end", fmt.Sprint(w.revision))
					return w.revision
				},
			} {
				began := time.Now()
				if got, want := begin(), w.revision-[]shard.Revision{0, 0, 30, 30, 0}[i]; got != want {
					t.Errorf("call %d finds revision %d, want %d", i, got, want)
				}
				rounds, pages = append(rounds, int64(time.Since(began)/time.Second)), append(pages, bucket.pages.Swap(0))
			}
		})
		return rounds, pages
	}
	for _, layout := range []struct {
		revisionsPerSecond int
		inEarlierChain     bool
	}{{1000, false}, {1000, true}, {0, false}} {
		hour, _ := measure(3600, layout.revisionsPerSecond, layout.inEarlierChain)
		month, pages := measure(30*86400, layout.revisionsPerSecond, layout.inEarlierChain)
		t.Logf("%+v: %v rounds after an hour, and %v with %v pages after a month", layout, hour, month, pages)
		for i := range hour {
			if month[i] > 2*hour[i] || pages[i] > 200 { // the month has 2,600 pages
				t.Errorf("%+v: call %d has slowed down", layout, i)
			}
		}
	}
}

// Each of the two places has more files around it than a search lists.
func TestTimeThatWasShownTwiceFarApart(t *testing.T) {
	w := newWorld(t, nil)
	w.fullBackup()
	for range 2 {
		w.now = at(10)
		for range 2 * filesAroundGoal {
			w.revision++
			w.flush()
		}
	}
	_, err := w.restore(Goal{Time: at(20)})
	wantError(t, err, ErrUncertainTime, "revision 11 of", fmt.Sprintf("revision %d of", 11+2*filesAroundGoal))
}
