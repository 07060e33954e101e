package sim

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// grantAny grants a lease whose ID the lessor chooses, so that it keeps a list of the lease's keys.
func (s *lessorTest) grantAny() shard.LeaseID {
	return s.send(s.command(shard.KindGrant, 0, time.Hour)).leases().Leases[0].ID
}

func (s *lessorTest) moveLessor(target *Node) {
	r, _ := s.replica(target, shard.MetaID)
	s.metaLeader().node.TransferLeadership(shard.MetaID, r.Self(), func(error) {})
	s.until(func() bool { return r.Leadership().Leading })
}

func TestPutRacesTheEndOfALeaseWithKnownKeys(t *testing.T) {
	cputest.Long(t)
	s := newLessorTest(t, 3, 3)
	outcomes := map[error]int{}
	for round := range 100 {
		id := s.grantAny()
		puts := []*lessorCall{s.put(id, 0, 1), s.put(id, 1, 1), s.put(id, 2, 3)}
		s.wait(time.Duration(round) * 200 * time.Microsecond)
		revoke := s.ask(shard.KindRevoke, id)
		s.wait(time.Duration(round%10) * time.Millisecond)
		puts = append(puts, s.put(id, 5, 1))
		revoke.expect(nil)
		for _, p := range puts {
			outcomes[p.outcome()]++
		}
		s.expectKeys("------")
	}
	if len(outcomes) != 2 || outcomes[nil] == 0 || outcomes[shard.ErrLeaseNotFound] == 0 {
		t.Errorf("outcomes of the puts: %v", outcomes)
	}
}

func TestLessorThatWasDeposedFindsTheKeysOfItsSuccessor(t *testing.T) {
	s := newLessorTest(t, 3, 3)
	id, first := s.grantAny(), s.metaLeader()
	s.put(id, 0, 1).expect(nil)
	for _, n := range s.run.cluster.nodes {
		if n != first {
			s.moveLessor(n)
			break
		}
	}
	s.put(id, 1, 2).expect(nil)
	s.moveLessor(first)
	list := shard.Command{Kind: shard.KindLeaseKeys, Leases: &shard.LeaseRequest{From: shard.LeasedKey{Lease: id}}}
	if keys := s.send(list).leases().Keys; len(keys) != 3 {
		t.Errorf("keys: %v", keys)
	}
	s.ask(shard.KindRevoke, id).expect(nil)
	s.expectKeys("---")
}
