package sim

import (
	"errors"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/shard"
)

// sharedLeaseEnds puts keys with one lease, as Kubernetes does with its events. A node asks for
// the lease once, and still learns of its end: from the leader that has ended it, and from that one's successor.
func sharedLeaseEnds(u upgrade) {
	const puts = 10
	s := sharedLease{upgrade: u, id: 1 << 40}
	u.setPaused("true")
	u.leadAll(u.nodes[0])
	s.leadMeta(u.nodes[1])
	s.change(shard.KindGrant)
	for _, next := range u.nodes[1:] {
		asked := s.questionsFor(puts)
		u.Require(asked <= 2, "%d puts have asked %v times", puts, asked)
		s.change(shard.KindRevoke)
		s.leadMeta(next)
		err := s.put()
		u.Require(errors.Is(err, shard.ErrLeaseNotFound), "a put after the end of its lease returns %v", err)
		s.change(shard.KindGrant)
	}
	s.change(shard.KindRevoke)
	u.setPaused("false")
}

type sharedLease struct {
	upgrade
	id   shard.LeaseID
	keys int
}

func (s *sharedLease) leadMeta(n *Node) {
	for s.Leader(shard.MetaID) != n {
		s.TransferLeader(shard.MetaID, n)
		s.Sleep(100 * time.Millisecond)
	}
	s.Sleep(time.Second)
}

func (s *sharedLease) do(c shard.Command) (err error) {
	answered := false
	s.run.workload.clients[0].core.Do(c, scriptTimeout, func(_ shard.Result, e error) { answered, err = true, e })
	s.Until("the command is answered", func() bool { return answered })
	return err
}

func (s *sharedLease) change(kind shard.Kind) {
	if kind == shard.KindRevoke {
		s.run.checker.writes.leases.revokes[s.id]++
	}
	err := s.do(shard.Command{Kind: kind, Leases: &shard.LeaseRequest{ID: s.id, TTL: time.Hour}})
	s.Require(err == nil, "%v: %v", kind, err)
}

// put creates a key on condition that it is absent.
func (s *sharedLease) put() error {
	s.keys++
	key := shard.UserKey(fmt.Append([]byte("\x00event"), s.keys))
	c := shard.Command{Kind: shard.KindBatch, Compares: []shard.Compare{{Kind: shard.CompareAbsent, Key: key}},
		Then: []shard.BatchOp{{Kind: shard.KindPut, Key: key, Value: key, Lease: s.id}}}
	return s.do(c)
}

// questionsFor returns how often the nodes have asked the lessor during some puts.
func (s *sharedLease) questionsFor(puts int) float64 {
	questions := func() (sum float64) {
		for _, n := range s.nodes {
			sum += n.node.Report(node.ReportQuery{}).Node.Counters["lease_questions_total"]
		}
		return sum
	}
	before := questions()
	for range puts {
		err := s.put()
		s.Require(err == nil, "a put returns %v", err)
	}
	return questions() - before
}
