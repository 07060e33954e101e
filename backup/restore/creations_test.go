package restore

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

// expectOrder checks the keys of a prefix in order of create revision, with < or = between them.
func (s *site) expectOrder(prefix, want string) {
	s.t.Helper()
	rows, got := s.scan(prefix, 0), ""
	slices.SortStableFunc(rows, func(a, b client.KeyValue) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) })
	for i, kv := range rows {
		if i > 0 {
			got += map[bool]string{true: "=", false: "<"}[rows[i-1].CreateRevision == kv.CreateRevision]
		}
		got += string(kv.Key[len(prefix):])
	}
	if got != want {
		s.t.Errorf("%s has the order %s, want %s", prefix, got, want)
	}
}

func TestPutsKeepTheOrderOfCreation(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), newSite(t, clustertest.Config{})
	for _, id := range []client.LeaseID{3, 1, 4, 2} {
		must(s.root.Grant(ctx, time.Hour, client.WithLease(id)))
		s.put(fmt.Sprint("p/lock/", int(id)), "", client.WithLease(id))
		s.put(fmt.Sprint("p/queue/", int(id)), "")
	}
	s.put("p/queue/3", "updated")
	s.put("p/service", "", client.WithLease(2))
	s.backUpOnce()
	c := s.asRoot(s.files, repository.Goal{})
	for _, restore := range []func(){
		func() { must(s.replace(c)) },
		func() { must(Prefix(ctx, c, PrefixOptions{Prefix: []byte("p/")})) },
	} {
		s.deleteAll("")
		restore()
		s.expectOrder("p/lock/", "3<1<4<2")
		s.expectOrder("p/queue/", "3<1<4<2")
	}

	service := s.scan("p/service", 0)[0].Revision
	for _, accident := range []func(){
		func() { s.deleteAll("p/lock/3") },
		func() { s.deleteAll("p/lock/1"); s.put("p/lock/2", "changed", client.WithLease(2)) },
		func() { s.deleteAll("p/lock/3"); s.put("p/lock/3", "", client.WithLease(3)) },
	} {
		accident()
		must(s.replace(c))
		s.expectOrder("p/lock/", "3<1<4<2")
	}
	if s.scan("p/service", 0)[0].Revision != service {
		t.Error("a key that was right, and is of no lock, was written")
	}
}

func TestCreationsShareRevisionsOnlyOnRequestAndNeverWaiters(t *testing.T) {
	c := creations{dir: t.TempDir()}
	defer c.close()
	const keys = 10_050
	leased := map[int]entry{
		5: {key: []byte("a"), lease: 1}, 6: {key: []byte("b"), lease: 2},
		8: {key: []byte("l/ABCDEFGHIJKLMNOPQRSTUVWXYZ"), lease: 2},
		9: {key: []byte("l/GHIJKLMNOPQRSTUVWXYZ234567"), lease: 2},
	}
	for i := keys; i > 0; i-- {
		e := leased[i]
		e.created = client.Revision(i)
		must(0, c.add(nil, e))
	}
	for order, want := range map[bulkload.Order]int{
		bulkload.OrderByBatches: keys,
		bulkload.OrderOfLocks:   3 + (keys-9)/batchKeysMax + 1,
		bulkload.OrderInBatch:   keys/orderedKeysMax + 1,
	} {
		batches, next := 0, client.Revision(1)
		must(0, c.eachBatch(order, func(batch []entry) error {
			batches++
			leases := 0
			puts := putsInOrder(batch, order)
			for i, e := range batch {
				if puts[i].NextRevision {
					leases = 0
				} else if i > 0 && order != bulkload.OrderOfLocks {
					t.Fatalf("%+v shares a revision", e)
				}
				if leases += int(min(e.lease, 1)); e.created != next || leases > 1 {
					t.Fatalf("%+v in place %d, with %d leases", e, next, leases)
				}
				next++
			}
			return nil
		}))
		if batches != want || next != keys+1 {
			t.Errorf("order %d: %d batches up to %d, want %d", order, batches, next, want)
		}
	}
}
