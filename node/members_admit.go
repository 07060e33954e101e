package node

import (
	"fmt"
	"slices"

	etcdmember "github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/clusterid"
)

// checkListed returns a DeniedError unless a node may join at an address.
func (m *Members) checkListed(r catalog.Roster, address string) error {
	if (r == nil && m.cfg == nil) || memberAt(r, address) != nil {
		return nil
	}
	return &shard.DeniedError{Reason: fmt.Sprintf("no member of the cluster has a peer URL with %.300s; run "+
		"`etcdctl member add`, and start this one with the flags that it prints", address)}
}

// admit returns the ID for an empty store. before is the roster from before the address was found to lead to the
// process with that token, and has passed checkListed. So a request that was delayed cannot displace a later process.
//
// Invariant: an ID is given to one process. An empty store at the address of a member that has had one has forgotten
// that member's votes. So that member is removed, and the store joins as a new one.
func (m *Members) admit(before catalog.Roster, process catalog.Member, done func(shard.NodeID, error)) {
	seen := memberAt(before, process.Address)
	switch {
	case before == nil:
		m.catalog.AllocateNode(done)
	case process.EtcdDigest != 0 && process.EtcdDigest != seen.EtcdDigest:
		done(0, &shard.DeniedError{Reason: errOtherEtcdData.Error()})
	case seen.Leaving:
		done(0, &shard.NotReadyError{Reason: "the member at " + process.Address + " is being removed"})
	case seen.Token == 0 || seen.Token == process.Token: // the second: an answer was lost
		process.ID = seen.ID
		m.assign(*seen, process, done)
	case isAtSpareURL(seen, process.Address):
		done(0, &shard.DeniedError{Reason: fmt.Sprintf("member %x runs at %s; advertise that peer URL first, or remove "+
			"the member and add it again", m.memberID(seen.ID), seen.Address)})
	default:
		m.catalog.AllocateNode(func(id shard.NodeID, err error) {
			if err != nil {
				done(0, err)
				return
			}
			process.ID = id
			m.assign(*seen, process, done)
		})
	}
}

func (m *Members) memberID(id shard.NodeID) uint64 {
	return clusterid.MemberID(m.node.cfg.Identity.Cluster, m.node.gate().State().Active, id)
}

// isAtSpareURL reports whether a member is still listed where it runs, and the address is another of its peer URLs. A
// member opens only one. So an empty store at another says nothing about the member's store, and may be anybody's.
func isAtSpareURL(m *catalog.Member, address string) bool {
	own := slices.IndexFunc(m.PeerURLs, func(url string) bool { return etcdmember.IsAt(url, m.Address) })
	return own >= 0 && !etcdmember.IsAt(m.PeerURLs[own], address)
}

// assign records that a process has the ID of admitted, which is that of seen or replaces it.
func (m *Members) assign(seen, admitted catalog.Member, done func(shard.NodeID, error)) {
	m.change(func(r catalog.Roster) (catalog.Roster, error) {
		switch old, own := r.Find(seen.ID), r.Find(admitted.ID); {
		case own != nil && own.Token == admitted.Token:
		case old == nil || old.Token != seen.Token || old.Leaving:
			return nil, &shard.NotReadyError{Reason: "the member at " + admitted.Address + " has just changed"}
		case own != nil:
			own.Token, own.Address = admitted.Token, admitted.Address
			if admitted.EtcdDigest == 0 { // it has lost etcd's files
				own.Takeover, own.EtcdDigest = catalog.TakenOver, 0
			}
		default:
			admitted.Role, admitted.PeerURLs = catalog.Joining, old.PeerURLs
			admitted.Name, admitted.ClusterTokenDigest, admitted.AddedAs = old.Name, old.ClusterTokenDigest, old.AddedAs
			if old.Role == catalog.Learning {
				admitted.Role = catalog.Learning
			}
			if admitted.EtcdDigest != 0 {
				admitted.Takeover = old.Takeover
			}
			old.Leaving, old.Takeover, old.EtcdDigest = true, catalog.TakenOver, 0
			return append(r, admitted), nil
		}
		return r, nil
	}, func(_ catalog.Roster, err error) { done(admitted.ID, err) })
}

// stopRemoved ends a node that was decommissioned. The error is etcdmember.ErrReplaced if nobody has removed the
// member, and only an empty store has taken its place, as after one start without its volume.
func (m *Members) stopRemoved() {
	n := m.node
	id := n.cfg.Identity.Node
	removed := fmt.Errorf("node %d: %w", id, catalog.ErrRemoved)
	if m.cfg == nil {
		n.cfg.Stop(removed)
		return
	}
	m.Read(func(r catalog.Roster, err error) {
		switch successor := memberAt(r, n.cfg.Advertise); {
		case err != nil:
			n.after(registerBackoff, m.stopRemoved)
		case replaces(successor, id, m.cfg.Name):
			n.cfg.Stop(fmt.Errorf("%w: member %x is now member %x", etcdmember.ErrReplaced, m.memberID(id),
				m.memberID(successor.ID)))
		default:
			n.cfg.Stop(removed)
		}
	})
}

// replaces reports whether admit has put a member, which may be nil, in the place of an earlier one at its address.
// One that an operator has added since the earlier one was removed does not replace it.
func replaces(m *catalog.Member, earlier shard.NodeID, name string) bool {
	return m != nil && m.ID > earlier && m.Token != 0 && !m.Leaving && m.Name == name && m.AddedAs <= earlier
}
