package sim

import (
	"github.com/kiloraft/kiloraft/raftgroup/raftgrouptest"
	"github.com/kiloraft/kiloraft/raftgroup/transport/transporttest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// promises are the votes and acknowledgements that replicas have sent. They expose a node that
// sends one before it is durable at the node's first crash. Without them such a bug would show
// only when forgotten votes and entries add up to a lost write.
type promises struct {
	votes map[voteKey]shard.ReplicaID
	last  map[replicaKey]promised
}

type voteKey struct {
	replicaKey
	term uint64
}

type replicaKey struct {
	shard   shard.ID
	replica shard.ReplicaID
}

// promised is the newest term of a replica's promises, and the highest index that it has
// acknowledged in that term.
type promised struct{ term, index uint64 }

// checkedTransport is a node's transport. It needs the right address of the other node, and reports
// every promise to the checker.
type checkedTransport struct {
	*transporttest.Memory
	node *Node
}

// Send implements raftgroup.Transport.
func (t *checkedTransport) Send(to shard.NodeID, size int, encode func(frame []byte) []byte) bool {
	return t.node.reaches(to) && t.Memory.Send(to, size, t.checked(encode))
}

// SendUrgent implements raftgroup.Transport.
func (t *checkedTransport) SendUrgent(to shard.NodeID, size int, encode func(frame []byte) []byte) bool {
	return t.node.reaches(to) && t.Memory.SendUrgent(to, size, t.checked(encode))
}

// checked returns encode, which then reports the message's promises.
func (t *checkedTransport) checked(encode func(frame []byte) []byte) func(frame []byte) []byte {
	return func(frame []byte) []byte {
		if t.node.outdated {
			t.node.cluster.checker.Fail("%s went back in time, and sends a message", t.node.Name)
		}
		before := len(frame)
		frame = encode(frame)
		if err := raftgrouptest.Acknowledgements(frame[before:], t.node.cluster.checker.recordPromise); err != nil {
			t.node.fail("a message that does not decode", err)
		}
		return frame
	}
}

func (ck *Checker) recordPromise(p raftgrouptest.Acknowledgement) {
	m := replicaKey{p.Shard, p.Replica}
	if on, gone := ck.removed[m]; gone {
		ck.Fail("replica %d of shard %d was removed from %s and votes or acknowledges in term %d", p.Replica, p.Shard, on, p.Term)
	}
	if p.Vote != 0 {
		b := voteKey{m, p.Term}
		if first, voted := ck.promises.votes[b]; voted && first != p.Vote {
			ck.Fail("replica %d of shard %d votes twice in term %d: for %d and %d", p.Replica, p.Shard, p.Term, first, p.Vote)
		}
		ck.promises.votes[b] = p.Vote
	}
	last := ck.promises.last[m]
	if p.Term > last.term {
		last = promised{term: p.Term}
	}
	if p.Term == last.term {
		last.index = max(last.index, p.Index)
	}
	ck.promises.last[m] = last
}

// checkPromises compares a store after a crash with the promises of its replicas.
func (ck *Checker) checkPromises(node string, e *storage.Engine) {
	replicas, err := e.Replicas()
	if err != nil {
		ck.Fail("%s: list of replicas: %v", node, err)
	}
	for _, r := range replicas {
		log, err := e.OpenLog(r.Shard, r.Replica)
		if err != nil {
			ck.Fail("%s: log of shard %d: %v", node, r.Shard, err)
			continue
		}
		ck.checkReplicaPromises(node, r, log)
		log.Release()
	}
}

func (ck *Checker) checkReplicaPromises(node string, r storage.ReplicaRecord, log *storage.Log) {
	hs := log.HardState()
	m := replicaKey{r.Shard, r.Replica}
	last, _ := log.LastIndex()
	p := ck.promises.last[m]
	switch vote, voted := ck.promises.votes[voteKey{m, hs.Term}]; {
	case hs.Term < p.term:
		ck.Fail("%s restarted with shard %d in term %d; it has voted or acknowledged in term %d", node, r.Shard, hs.Term, p.term)
	case voted && shard.ReplicaID(hs.Vote) != vote:
		ck.Fail("%s restarted with shard %d and a vote for %d in term %d; it has voted for %d", node, r.Shard, hs.Vote, hs.Term, vote)
	case hs.Term == p.term && last < p.index:
		// In a later term a conflicting append may have truncated the log.
		ck.Fail("%s restarted with shard %d up to entry %d; it has acknowledged %d in term %d", node, r.Shard, last, p.index, p.term)
	}
	ck.checkLogTerms(node, r.Shard, log, hs.Term, last)
}

// checkLogTerms rejects a log whose terms decrease or exceed the replica's own. Then an entry of
// an old leader was left behind the entries of a newer one.
func (ck *Checker) checkLogTerms(node string, id shard.ID, log *storage.Log, own, last uint64) {
	first, _ := log.FirstIndex()
	term, err := log.Term(first - 1)
	for i := first; i <= last && err == nil; i++ {
		var next uint64
		if next, err = log.Term(i); err == nil && (next < term || next > own) {
			ck.Fail("%s restarted with shard %d and entry %d of term %d after one of term %d, in term %d", node, id, i, next, term, own)
			return
		}
		term = next
	}
	if err != nil {
		ck.Fail("%s restarted with a gap in the log of shard %d, [%d, %d]: %v", node, id, first, last, err)
	}
}

// checkLeases is called when a leader of a shard is elected. No leader of an earlier term may have a lease:
// it would serve reads that miss the writes of the new one. A node that stands still counts, too. It may
// answer reads as soon as it goes on. A lease is a promise about time, so a faulty clock excuses it.
func (ck *Checker) checkLeases(id shard.ID, term uint64) {
	for n := range ck.cluster.servingNodes {
		if r, here := n.store().Replica(id); here {
			if s := r.Group().Status(); s.Lease && s.Term < term && !n.mayOverrunLease() {
				ck.Fail("shard %d has a leader in term %d, and %s has a lease in term %d", id, term, n.Name, s.Term)
			}
		}
	}
}
