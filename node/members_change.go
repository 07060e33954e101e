package node

import (
	"cmp"
	"fmt"
	"slices"

	etcdmember "github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/placement/driver"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// Each change is one compare-and-put of the roster. done gets the roster after it. The refusals are the errors of
// package member.

// Add reserves an ID for the node that will start at one of the URLs. It changes no shard.
func (m *Members) Add(urls []string, learner bool, done func(shard.NodeID, catalog.Roster, error)) {
	m.catalog.AllocateNode(func(id shard.NodeID, err error) {
		if err != nil {
			done(0, nil, err)
			return
		}
		added := catalog.Member{ID: id, AddedAs: id, Role: catalog.Joining, PeerURLs: urls}
		if learner {
			added.Role = catalog.Learning
		}
		m.change(func(r catalog.Roster) (catalog.Roster, error) {
			voters := slices.DeleteFunc(slices.Clone(r), func(other catalog.Member) bool { return other.IsLearner() })
			switch err := checkPeerURLs(r, urls); {
			case r.Find(id) != nil:
				return r, nil
			case err != nil:
				return nil, err
			case learner && len(r)-len(voters) >= cmp.Or(m.cfg.LearnersMax, 1):
				return nil, etcdmember.ErrTooManyLearners
			case len(r) >= catalog.MembersMax:
				return nil, &shard.InvalidError{Field: "the cluster", Reason: fmt.Sprintf("has %d members already", len(r))}
			}
			return append(r, added), nil
		}, func(r catalog.Roster, err error) { done(id, r, err) })
	})
}

// Update changes a member's peer URLs. The other nodes follow when it starts there.
func (m *Members) Update(id shard.NodeID, urls []string, done func(catalog.Roster, error)) {
	m.change(func(r catalog.Roster) (catalog.Roster, error) {
		if r.Find(id) == nil {
			return nil, etcdmember.ErrNotFound
		}
		r.Find(id).PeerURLs = urls
		return r, checkPeerURLs(r.Without(id), urls)
	}, done)
}

func checkPeerURLs(others catalog.Roster, urls []string) error {
	if etcdmember.CheckURLs(urls) != nil {
		return etcdmember.ErrBadURLs
	}
	for _, url := range urls {
		if address, _ := etcdmember.Address(url); memberAt(others, address) != nil {
			return etcdmember.ErrURLExists
		}
	}
	return nil
}

// memberAt returns the newest member that has a peer URL with the address, or nil.
func memberAt(r catalog.Roster, address string) *catalog.Member {
	for i := range slices.Backward(r) {
		for _, url := range r[i].PeerURLs {
			if etcdmember.IsAt(url, address) {
				return &r[i]
			}
		}
	}
	return nil
}

// Promote lets placement give votes to a learner that has caught up. The promotion is complete when the member's role
// is catalog.Voting. A repeated call joins it, also after its end, until PromotionAnswered: a promotion may outlast
// its call, and kubeadm takes nothing but success.
func (m *Members) Promote(id shard.NodeID, done func(catalog.Roster, error)) {
	m.Read(func(r catalog.Roster, err error) {
		if err != nil || isBeingPromoted(r.Find(id)) {
			done(r, err) // a survey waits for silent nodes, and so could outlast every call
			return
		}
		m.beginPromotion(id, done)
	})
}

func isBeingPromoted(m *catalog.Member) bool {
	return m != nil && !m.Leaving && (m.Role == catalog.Promoted || m.PromotionUnanswered)
}

func (m *Members) beginPromotion(id shard.NodeID, done func(catalog.Roster, error)) {
	m.surveyWithPins(done, func(s *survey) {
		setting, accepted := int(m.node.maintenance.settings.replicas.Load()), false
		m.change(func(r catalog.Roster) (catalog.Roster, error) {
			limits := placement.Limits{ReplicationFactor: cmp.Or(setting, r.Replicas())}
			switch learner := r.Find(id); {
			case learner == nil || learner.Leaving:
				return nil, etcdmember.ErrNotFound
			case isBeingPromoted(learner) || (accepted && learner.Role == catalog.Voting):
			case learner.Role != catalog.Learning:
				return nil, etcdmember.ErrNotLearner
			case !learner.Started || !s.isSupplied(id, limits):
				return nil, etcdmember.ErrNotInSync
			default:
				learner.Role = catalog.Promoted
				learner.PromotionUnanswered = true
			}
			accepted = true
			return r, nil
		}, done)
	})
}

// PromotionAnswered makes Promote refuse the member, as it does any voter. If the write fails, one more call succeeds.
func (m *Members) PromotionAnswered(id shard.NodeID) {
	m.catalog.ChangeRoster(func(r catalog.Roster) (catalog.Roster, error) {
		if promoted := r.Find(id); promoted != nil {
			promoted.PromotionUnanswered = false
		}
		return r, nil
	}, func(catalog.Roster, error) {})
}

// Remove begins the removal of a member. It is complete when the roster lacks the member: no shard needs its vote
// then. A repeated call joins it.
func (m *Members) Remove(id shard.NodeID, done func(catalog.Roster, error)) {
	m.catalog.ListNodes(func(nodes []router.NodeRecord, err error) {
		if err != nil {
			done(nil, err)
			return
		}
		m.beginRemoval(id, nodes, done)
	})
}

func (m *Members) beginRemoval(id shard.NodeID, nodes []router.NodeRecord, done func(catalog.Roster, error)) {
	m.survey(done, func(s *survey) {
		for i := range nodes {
			if nodes[i].State == shard.Draining {
				s.drained = append(s.drained, nodes[i].ID)
			}
		}
		accepted := false
		m.change(func(r catalog.Roster) (catalog.Roster, error) {
			switch leaving := r.Find(id); {
			case leaving == nil && !accepted:
				return nil, etcdmember.ErrNotFound
			case leaving == nil || leaving.Leaving:
			case leaving.Token == 0:
				r = r.Without(id)
			default:
				leaving.Leaving = true
				if err := s.checkRemoval(r, id); err != nil {
					return nil, err
				}
			}
			accepted = true
			return r, nil
		}, done)
	})
}

// survey is the state of the shards before a change. It only serves to refuse what could not be completed: placement
// checks each of its steps again.
type survey struct {
	live    []shard.NodeID
	drained []shard.NodeID // may be stopped at any moment, so they count as silent after a removal
	leaders map[shard.ID]*driver.ReplicaReport
	shards  []shard.Descriptor // of the directory, or newer ones of their leaders
	// Only isSupplied needs these.
	localities map[shard.NodeID]shard.Locality // of the live nodes
	pins       *pins.Set                       // that bind
}

// surveyWithPins is survey for isSupplied.
func (m *Members) surveyWithPins(done func(catalog.Roster, error), next func(*survey)) {
	m.node.readBindingPins(func(set *pins.Set, err error) {
		if err != nil {
			done(nil, err)
			return
		}
		m.survey(done, func(s *survey) {
			s.pins = set
			next(s)
		})
	})
}

// survey calls next, or else done with an error.
func (m *Members) survey(done func(catalog.Roster, error), next func(*survey)) {
	(*driverCluster)(m.node).Reports(nil, nil, func(reports []driver.Report) {
		m.catalog.ListDirectory(func(rows []catalog.DirectoryRow, err error) {
			if err != nil {
				done(nil, err)
				return
			}
			s := &survey{leaders: newestLeaders(reports), localities: map[shard.NodeID]shard.Locality{}}
			for _, r := range reports {
				s.live, s.localities[r.Node] = append(s.live, r.Node), r.Locality
			}
			for _, row := range rows {
				d := row.Descriptor
				if leader := s.leaders[d.ID]; leader != nil && leader.Descriptor.Epoch.Newer(d.Epoch) {
					d = leader.Descriptor
				}
				s.shards = append(s.shards, d)
			}
			next(s)
		})
	})
}

func (s *survey) isSupplied(id shard.NodeID, limits placement.Limits) bool {
	return slices.Contains(s.live, id) && !slices.ContainsFunc(s.shards, func(d shard.Descriptor) bool {
		if placement.BindingPin(s.pins, d.Span, id, s.localities[id]) != nil {
			return false // the shard will not want its vote
		}
		leader := s.leaders[d.ID]
		return leader == nil ||
			!limits.IsSupplied(&placement.Shard{Descriptor: d, Commit: leader.Commit, Progress: leader.Progress}, id)
	})
}

// checkRemoval checks a roster in which the member is leaving.
func (s *survey) checkRemoval(r catalog.Roster, id shard.NodeID) error {
	if !slices.ContainsFunc(r, func(m catalog.Member) bool { return m.Role == catalog.Voting && !m.Leaving }) {
		return etcdmember.ErrLastVoter
	}
	for _, d := range s.shards {
		if own, has := d.ReplicaOn(id); !has || own.Role == shard.Learner {
			continue
		}
		var before, after int // live voters minus silent ones
		for _, replica := range d.Replicas {
			vote := -1
			if slices.Contains(s.live, replica.Node) {
				vote = 1
			}
			if replica.Role == shard.Learner {
				continue
			}
			before += vote
			if slices.Contains(s.drained, replica.Node) {
				vote = -1
			}
			if m := r.Find(replica.Node); m == nil || !m.Leaving {
				after += vote
			}
		}
		if before <= 0 || after <= 0 {
			return etcdmember.ErrNoMajority
		}
	}
	return nil
}
