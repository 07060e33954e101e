package storage

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestRecentCompareDoesNotPassTheRange(t *testing.T) {
	for _, writesElsewhere := range []int{0, 2 * writesPerIterator} {
		q := newJobs(t)
		q.finish(0, 5000)
		since := q.revision
		q.write(10_000, writesElsewhere, false)
		cost := q.cost(func(v *View, _ shard.Span, _ shard.Revision) (any, error) {
			written, err := v.WrittenBetween(shard.Span{Start: jobKey(0), End: jobKey(5000)}, since, shard.MaxRevision)
			if written != nil {
				t.Error("the range has changed")
			}
			return nil, err
		})
		if cost > 4*writesElsewhere/writesPerStep+2*min(writesElsewhere, 1) {
			t.Errorf("%d steps after %d writes", cost, writesElsewhere)
		}
	}
}

func TestLogOfWritesComparesLikeAWalk(t *testing.T) {
	const keys = 100
	q, random := newJobs(t), rand.New(rand.NewPCG(1, 2))
	answers := map[bool]int{}
	for range 100 {
		older := q.NewView()
		switch key := random.IntN(keys); random.IntN(8) {
		case 0:
			q.write(keys, writesPerIterator/2, false)
		case 1, 2:
			q.revision++
			commit(t, q.Engine, func(b *Batch) {
				b.PutVersion(jobKey(key), q.revision, VersionHeader{Marker: true, Tombstone: true}, nil)
			})
		default:
			q.write(key, 1+random.IntN(3), random.IntN(2) == 0)
		}
		for _, v := range []*View{older, q.NewView()} {
			for range 10 {
				first := random.IntN(keys)
				span := shard.Span{Start: jobKey(first), End: jobKey(first + 1 + random.IntN(keys))}
				above := q.revision - min(q.revision, shard.Revision(1+random.IntN(20)))
				upTo := min(above+shard.Revision(1+random.IntN(20)), shard.MaxRevision)
				got, err := v.WrittenBetween(span, above, upTo)
				must(err)
				want, err := v.writtenInSpan(span, above, upTo, math.MaxInt)
				must(err)
				if answers[got != nil]++; (got == nil) != (want == nil) {
					t.Fatalf("%v in (%d, %d]: %q, want %q", span, above, upTo, got, want)
				}
				for _, key := range [][]byte{got, want} {
					if key == nil {
						continue
					}
					alone, err := v.writtenInSpan(shard.Span{Start: key, End: keyAfter(key)}, above, upTo, math.MaxInt)
					if alone == nil || err != nil || !span.Contains(key) {
						t.Fatalf("%v in (%d, %d]: %q was not written there: %v", span, above, upTo, key, err)
					}
				}
			}
			must(v.Close())
		}
	}
	if min(answers[false], answers[true]) < 100 {
		t.Errorf("answers: %v", answers)
	}
}

// compareAfterIngest reports whether a compare finds a write that a snapshot has brought, which the log lacks.
func compareAfterIngest(t *testing.T) bool {
	q, source := newJobs(t), newJobs(t)
	commit(t, source.Engine, func(b *Batch) { b.PutInitialReplica(1, testState(7, shard.UserSpan())) })
	source.write(1, 1, false)
	must(receive(t, q.Engine, 7, 1, export(t, source.Engine, 7)).Install(shard.UserSpan()))
	v := q.NewView()
	defer v.Close()
	written, err := v.WrittenBetween(allJobs, source.revision-1, shard.MaxRevision)
	must(err)
	return written != nil
}

func TestCompareFindsWritesOfASnapshot(t *testing.T) {
	if !compareAfterIngest(t) {
		t.Error("the range counts as unchanged")
	}
}
