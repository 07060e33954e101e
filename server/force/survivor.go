package force

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/node/offline"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Survivor is a member's store as Inspect has found it.
type Survivor struct {
	Identity  storage.Identity // zero: the store is empty
	Addresses map[shard.NodeID]storage.NodeAddress

	engine *storage.Engine
	env    env.Env
	flags  *member.Config
	roster catalog.Roster
	shards []offline.Recovery // in order of their keys
}

// Inspect reads a store on which no node runs.
func Inspect(e *storage.Engine, environment env.Env, flags *member.Config) (*Survivor, error) {
	id, found, err := e.Identity()
	s := &Survivor{Identity: id, engine: e, env: environment, flags: flags}
	if err != nil || !found {
		return s, err
	}
	if s.Addresses, err = e.AddressBook(); err != nil {
		return nil, err
	}
	if s.roster, err = node.StoredRoster(e); err != nil {
		return nil, err
	}
	s.shards, err = offline.PlanRecovery(e, environment, nil)
	slices.SortFunc(s.shards, func(a, b offline.Recovery) int {
		return bytes.Compare(a.Before.Span.Start, b.Before.Span.Start)
	})
	return s, err
}

// IsAlone reports whether there is nothing to force: the store is empty, or that of the only member.
func (s *Survivor) IsAlone() bool {
	isShared := func(p offline.Recovery) bool { return len(p.Others) > 0 }
	return s.Identity.Node == 0 || (len(s.roster) == 1 && !slices.ContainsFunc(s.shards, isShared))
}

// HasMoved reports whether the cluster expects the member elsewhere than at an address.
func (s *Survivor) HasMoved(address string) bool {
	self, isThere := s.roster.Find(s.Identity.Node), func(url string) bool { return member.IsAt(url, address) }
	return self != nil && self.Address != address && !slices.ContainsFunc(self.PeerURLs, isThere)
}

// HasMajority reports whether other voters run, and are a majority of every shard together with this member.
func (s *Survivor) HasMajority(running []shard.NodeID) (bool, error) {
	var silent []shard.NodeID
	voterRuns := len(s.shards) == 0 && len(running) > 0 // a new member knows no voters
	for _, p := range s.shards {
		for _, r := range p.Others {
			if slices.Contains(running, r.Node) {
				voterRuns = voterRuns || r.Role != shard.Learner
			} else if !slices.Contains(silent, r.Node) {
				silent = append(silent, r.Node)
			}
		}
	}
	if !voterRuns {
		return false, nil
	}
	plans, err := offline.PlanRecovery(s.engine, s.env, silent)
	return !slices.ContainsFunc(plans, func(p offline.Recovery) bool { return !p.MajorityRemains }), err
}

// Refusal returns why the store cannot become a cluster, or nil.
func (s *Survivor) Refusal() error {
	const elsewhere = "set the flag on another member, or restore a snapshot"
	isLoading := func(m catalog.Member) bool { return m.Takeover == catalog.Loads || m.Takeover == catalog.AwaitsLoad }
	switch gap := s.firstGap(); {
	case s.flags.Etcd != nil:
		return errors.New("the data directory contains both etcd's database and the store of a multi-member " +
			"cluster; to continue with etcd's data, move member/kiloraft away and restart")
	case gap != "":
		return fmt.Errorf("this member lacks %s; %s. `kiloraft debug recover` can join the shards of several members",
			gap, elsewhere)
	case s.roster == nil:
		return errors.New("the cluster was not bootstrapped by `kiloraft etcd`; see `kiloraft debug recover --help`")
	case slices.ContainsFunc(s.roster, isLoading):
		return errors.New("this member has not seen the takeover of etcd's data complete; " + elsewhere)
	}
	for _, p := range s.shards {
		switch {
		case p.Restoring:
			return fmt.Errorf("a restore or an import has not ended in this member's shard %d; %s", p.Before.ID, elsewhere)
		case p.Differs && len(p.Others) > 0:
			return fmt.Errorf("this member's replica of shard %d differs from others, and may be corrupt; %s. To keep "+
				"its data nevertheless, run `kiloraft debug recover` first", p.Before.ID, elsewhere)
		}
	}
	return nil
}

// Warning returns what the steps may do that etcd's flag does not, or "". It is called before them. The store cannot
// tell whether a transaction is incomplete, because a shard keeps no record of a part that it has resolved.
func (s *Survivor) Warning() string {
	splits := func(p offline.Recovery) bool { return p.UnappliedSplit != nil }
	if userShards := len(s.shards) - 1; userShards <= 1 && !slices.ContainsFunc(s.shards, splits) {
		return ""
	}
	return "the keys span several shards, and each shard resumes from the end of its own log, so the most recent " +
		"cross-shard transactions may be incomplete"
}

// firstGap names the first shard that the store lacks, or returns "".
func (s *Survivor) firstGap() string {
	if len(s.shards) == 0 || s.shards[0].Before.ID != shard.MetaID {
		return "the meta shard"
	}
	rest := shard.UserSpan()
	for _, p := range s.shards[1:] {
		if bytes.Equal(p.Before.Span.Start, rest.Start) {
			rest.Start = p.Before.Span.End
		}
	}
	if bytes.Equal(rest.Start, rest.End) {
		return ""
	}
	return "a shard"
}
