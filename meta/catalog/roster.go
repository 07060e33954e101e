package catalog

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// Roster is the list of members that etcd's API shows and changes, in order of ID. Only a cluster that was founded by
// etcd's flags has one, from its first batch on; that of any other is nil. It is one record, so every change is decided
// on the result of the one before. It belongs to cluster version 8.
type Roster []Member

// Member is a node, or an ID that is reserved for one.
type Member struct {
	ID   shard.NodeID
	Role MemberRole
	// Token is that of the process which was given the ID; 0: the ID is only reserved. No other process ever gets it.
	Token uint64
	// Address is the one that the process has advertised.
	Address string
	// Started is set once the node has registered, and has published Name and ClientURLs. Until then it gets no vote.
	Started bool
	// Leaving asks placement to decommission the node, and then to remove the member.
	Leaving bool
	// PromotionUnanswered is set from the start of a promotion until a caller has been told of its end. It belongs to
	// cluster version 9.
	PromotionUnanswered bool
	// Takeover says what the member still has to do about etcd's files. Until no member has anything, none serves.
	Takeover TakeoverStep
	// EtcdDigest is that of these files, unless Takeover is TakenOver.
	EtcdDigest uint64
	// ClusterTokenDigest is that of the member's --initial-cluster-token; 0: not known.
	ClusterTokenDigest uint64
	// AddedAs is the ID that MemberAdd reserved for this member, or for the one whose store it replaces; 0: the member
	// is a founder, or was added before cluster version 13.
	AddedAs shard.NodeID

	Name                 string
	PeerURLs, ClientURLs []string
}

// TakeoverStep is a member's next step in the takeover of etcd's data directories.
type TakeoverStep byte

// One member Loads while the others have AwaitsLoad. Then all get Fences, in one change.
const (
	TakenOver TakeoverStep = iota // or it never had etcd's files
	Loads
	AwaitsLoad
	Fences
)

// IsTakingOver reports whether a member has a step of the takeover left.
func (r Roster) IsTakingOver() bool {
	return slices.ContainsFunc(r, func(m Member) bool { return m.Takeover != TakenOver })
}

// MemberRole says whether a member may vote, and whether tools may count on that.
type MemberRole byte

// Placement turns Joining and Promoted into Voting once every shard has the voters that the list then promises.
const (
	Voting   MemberRole = iota
	Joining             // gets votes, and is listed as not started
	Learning            // gets replicas, but no votes
	Promoted            // gets votes, and is still listed as a learner
)

const (
	rosterName   = "roster"
	rosterFormat = 1
	// MembersMax bounds a roster.
	MembersMax = 64
	// memberReplicasMax is the highest value of the setting placement.replicas.
	memberReplicasMax = 7
)

// RosterKey returns the key of the roster's record.
func RosterKey() []byte { return counterKey(rosterName) }

// IsLearner reports whether the member is listed as a learner.
func (m *Member) IsLearner() bool { return m.Role == Learning || m.Role == Promoted }

// MayVote reports whether placement may give votes to the member's node. That never ends, except by its removal.
func (m *Member) MayVote() bool { return m.Started && m.Role != Learning }

// Find returns the member with an ID, or nil.
func (r Roster) Find(id shard.NodeID) *Member {
	if i := slices.IndexFunc(r, func(m Member) bool { return m.ID == id }); i >= 0 {
		return &r[i]
	}
	return nil
}

// Without returns a copy of the roster without a member.
func (r Roster) Without(id shard.NodeID) Roster {
	return slices.DeleteFunc(slices.Clone(r), func(m Member) bool { return m.ID == id })
}

// Replicas returns the number of voters that shards get while the setting placement.replicas has no value; 0 without
// a roster. Those who run five members of etcd expect that two may fail.
func (r Roster) Replicas() int {
	if r == nil {
		return 0
	}
	members := 0
	for _, m := range r {
		if m.Token != 0 && !m.Leaving {
			members++
		}
	}
	return max(meta.ReplicationFactor, VotersOfMembers(members))
}

// VotersOfMembers returns the number of voters that a list of members promises for each shard.
func VotersOfMembers(members int) int { return min(members, memberReplicasMax) }

// Records returns the records of a new cluster's roster. They follow BootstrapRecords, whose counter they replace.
func (r Roster) Records() []Record {
	lastID := encodeCounter(uint64(r[len(r)-1].ID))
	return []Record{{Key: counterKey(nodeCounter), Value: lastID}, {Key: RosterKey(), Value: r.encode()}}
}

func (r Roster) encode() []byte {
	b := codec.AppendUvarints([]byte{rosterFormat}, uint64(len(r)))
	for _, m := range r {
		var flags byte
		if m.Started {
			flags |= 1
		}
		if m.Leaving {
			flags |= 2
		}
		if m.PromotionUnanswered {
			flags |= 4
		}
		if m.ClusterTokenDigest != 0 || m.AddedAs != 0 {
			flags |= 8
		}
		b = append(codec.AppendUvarints(b, uint64(m.ID), m.Token, m.EtcdDigest), byte(m.Role), byte(m.Takeover), flags)
		if flags&8 != 0 {
			b = codec.AppendUvarints(b, m.ClusterTokenDigest, uint64(m.AddedAs))
		}
		b = codec.AppendBytes(codec.AppendBytes(b, m.Address), m.Name)
		for _, urls := range [][]string{m.PeerURLs, m.ClientURLs} {
			b = codec.AppendUvarints(b, uint64(len(urls)))
			for _, url := range urls {
				b = codec.AppendBytes(b, url)
			}
		}
	}
	return b
}

// DecodeRoster decodes the value of RosterKey, which is empty if there is no record.
func DecodeRoster(b []byte) (Roster, error) {
	if len(b) == 0 {
		return nil, nil
	}
	r := codec.NewReader(b)
	r.Format(rosterFormat)
	urls := func() (list []string) {
		for n := r.Uvarint(); n > 0 && r.Err() == nil; n-- {
			list = append(list, string(r.Bytes()))
		}
		return list
	}
	roster := Roster{}
	for n := r.Uvarint(); n > 0 && r.Err() == nil; n-- {
		m := Member{ID: shard.NodeID(r.Uvarint()), Token: r.Uvarint(), EtcdDigest: r.Uvarint()}
		m.Role, m.Takeover = MemberRole(r.Byte()), TakeoverStep(r.Byte())
		flags := r.Byte()
		if m.Role > Promoted || m.Takeover > Fences || flags > 15 {
			r.Fail("a member with role %d, step %d and flags %d", m.Role, m.Takeover, flags)
		}
		m.Started, m.Leaving, m.PromotionUnanswered = flags&1 != 0, flags&2 != 0, flags&4 != 0
		if flags&8 != 0 {
			m.ClusterTokenDigest, m.AddedAs = r.Uvarint(), shard.NodeID(r.Uvarint())
		}
		m.Address, m.Name = string(r.Bytes()), string(r.Bytes())
		m.PeerURLs, m.ClientURLs = urls(), urls()
		if len(m.PeerURLs) == 0 {
			r.Fail("a member without a peer URL")
		}
		roster = append(roster, m)
	}
	return roster, r.Done()
}

// ReadRoster returns the roster.
func (c *Catalog) ReadRoster(done func(Roster, error)) {
	readRecord(c, "reading the members", RosterKey(), DecodeRoster, done)
}

// ChangeRoster replaces the roster by the result of edit, which may change its argument. edit may run several times,
// also on a roster that has its change already. Its error ends the request. done gets the roster as it is then.
func (c *Catalog) ChangeRoster(edit func(Roster) (Roster, error), done func(Roster, error)) {
	changeRecord(c, "changing the members", RosterKey(), DecodeRoster, func(r Roster) ([]byte, error) {
		if r == nil {
			return nil, &shard.InvalidError{Field: "the cluster", Reason: "was not bootstrapped by `kiloraft etcd`"}
		}
		old := r.encode()
		r, err := edit(r)
		if err != nil || bytes.Equal(r.encode(), old) {
			return nil, err
		}
		slices.SortFunc(r, func(a, b Member) int { return int(a.ID) - int(b.ID) })
		return r.encode(), nil
	}, done)
}

// ShrinkMember is Shrink for a node that may not have registered. It still may, and finds itself decommissioned.
func (c *Catalog) ShrinkMember(m Member, now uint64, done func(error)) {
	r := &request{c: c, what: fmt.Sprintf("recording node %d", m.ID), end: done}
	r.change(router.NodeKey(m.ID), func(old []byte) ([]byte, error) {
		if old != nil {
			return nil, nil
		}
		return router.AppendNodeRecord(nil, &router.NodeRecord{ID: m.ID, Address: m.Address}), nil
	}, func([]byte) { c.Shrink(m.ID, now, func(_ router.NodeRecord, err error) { done(err) }) })
}
