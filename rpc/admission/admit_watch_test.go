package admission

import (
	"math"
	"testing"
)

const testedBudgetBytes = 64 << 20

// admitUpTo admits watches of 1,000 bytes until one is refused, and returns their number.
func admitUpTo(r *EvictableReservation, admit func(int) error, most int) (watches int) {
	for ; watches < most; watches++ {
		if r.connection.Watches.Add(1); admit(1000) != nil {
			r.connection.Watches.Add(-1)
			break
		}
	}
	return watches
}

func connect(b *EvictingBudget) *EvictableReservation {
	return b.NewReservation(new(Connection), func(error) {})
}

func TestAModestConnectionGetsWatchesHoweverManyLeak(t *testing.T) {
	for name, rule := range map[string]func(*EvictableReservation, int) error{
		"FromNow": (*EvictableReservation).AdmitIdle, "Resumed": (*EvictableReservation).ReadmitIdle,
	} {
		b := NewEvictingBudget(testedBudgetBytes)
		old := connect(b)
		admitUpTo(old, old.AdmitIdle, 100)
		for leaks := range 1000 {
			leak, newcomer := connect(b), connect(b)
			admitUpTo(leak, func(bytes int) error { return rule(leak, bytes) }, math.MaxInt)
			if n := admitUpTo(newcomer, newcomer.AdmitIdle, fewWatches); n != fewWatches || old.Err() != nil {
				t.Fatalf("%s: after %d leaks a newcomer gets %d watches; an old one has %v", name, leaks, n, old.Err())
			}
			if newcomer.Close(); b.idleBytes > testedBudgetBytes/8*9 {
				t.Fatalf("%s: after %d leaks watches hold %d bytes", name, leaks, b.idleBytes)
			}
		}
	}
}

func TestAFewLeaksDisplaceNobody(t *testing.T) {
	b := NewEvictingBudget(testedBudgetBytes)
	for range 20 {
		fill(connect(b))
	}
	wide := connect(b)
	wide.connection.Watches.Add(1)
	if err := wide.AdmitIdle(2 << 20); err != nil || len(b.reservations) != 21 {
		t.Errorf("a watch of 1,000 shards gets %v, and %d streams are left", err, len(b.reservations))
	}
}

func TestADisplacedStreamIsResumed(t *testing.T) {
	b := NewEvictingBudget(testedBudgetBytes)
	largest := connect(b)
	for fill(largest); largest.Err() == nil; {
		fill(connect(b))
	}
	if err := largest.Err(); err != errDisplaced {
		t.Error(err)
	}
}

func TestEqualConnectionsDoNotDisplaceEachOther(t *testing.T) {
	b, admitted := NewEvictingBudget(1600_000), 0
	for range 2000 {
		r := connect(b)
		admitted += admitUpTo(r, r.AdmitIdle, 1)
	}
	if admitted != 1700 || len(b.reservations) != 2000 {
		t.Errorf("%d watches are admitted, and %d streams are left", admitted, len(b.reservations))
	}
}

func TestWatchesThatHaveFitResumeInAnyOrder(t *testing.T) {
	before, after := NewEvictingBudget(testedBudgetBytes), NewEvictingBudget(testedBudgetBytes)
	held := []int{fill(connect(before)), fill(connect(before)), fill(connect(before))}
	for _, i := range []int{2, 1, 0} {
		r := connect(after)
		if n := admitUpTo(r, r.ReadmitIdle, held[i]); n != held[i] {
			t.Errorf("%d of %d watches resume", n, held[i])
		}
	}
}
