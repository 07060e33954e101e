package server

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/etcdapi"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// listPatience is how long a list that need not be linearizable waits for the meta shard.
	listPatience = 500 * time.Millisecond
	// catchUpWait is how long a promotion waits for a learner that runs. Scripts promote as soon as it is ready, which
	// is before it has its replicas.
	catchUpWait = 1500 * time.Millisecond
	// answerMargin is the time before its call's deadline from which on an answer may come too late.
	answerMargin = time.Second
	// memberChangeWait bounds the wait of a call without a deadline. The change goes on, and the next call joins it.
	memberChangeWait = time.Minute
	// memberSnapshotRate replaces the default of snapshot.rate, which suits a node that takes over a share in the
	// background. A new member needs all shards, and the cluster lacks a vote until it has them.
	memberSnapshotRate = "256MiB"
)

var memberChangeBackoff = retry.Backoff{Min: 10 * time.Millisecond, Max: 100 * time.Millisecond}

// etcdMembers implements etcdapi.Members. It waits for the steps of node.Members.
type etcdMembers struct{ *server }

func (s *server) newEtcdMembers() etcdapi.Members {
	if s.cfg.Member == nil {
		return nil
	}
	return etcdMembers{s}
}

func (m etcdMembers) List(ctx context.Context, linearizable bool) (catalog.Roster, error) {
	if linearizable {
		return await.Result(ctx, m.node.Members().Read)
	}
	if !m.node.CutOff() {
		ctx, cancel := context.WithTimeout(ctx, listPatience)
		defer cancel()
		_, _ = await.Result(ctx, m.node.Members().Read)
	}
	return m.node.Members().Known(), nil
}

func (m etcdMembers) Add(ctx context.Context, urls []string, learner bool) (shard.NodeID, catalog.Roster, error) {
	type added struct {
		id     shard.NodeID
		roster catalog.Roster
	}
	a, err := await.MetaWrite(ctx, func(done func(added, error)) {
		m.node.Members().Add(urls, learner, func(id shard.NodeID, r catalog.Roster, err error) { done(added{id, r}, err) })
	})
	return a.id, a.roster, err
}

func (m etcdMembers) Update(ctx context.Context, id shard.NodeID, urls []string) (catalog.Roster, error) {
	return await.MetaWrite(ctx, func(done func(catalog.Roster, error)) { m.node.Members().Update(id, urls, done) })
}

func (m etcdMembers) Promote(ctx context.Context, id shard.NodeID) (catalog.Roster, error) {
	var r catalog.Roster
	deadline := time.Now().Add(catchUpWait)
	err := retry.Do(ctx, memberChangeBackoff, func() (again bool, err error) {
		r, err = m.complete(ctx, id, m.node.Members().Promote, func(learner *catalog.Member) bool {
			return learner == nil || learner.Leaving || learner.Role == catalog.Voting
		})
		if !errors.Is(err, member.ErrNotInSync) || time.Now().After(deadline) {
			return false, err
		}
		current, _ := m.List(ctx, false) // it does not fail
		learner := current.Find(id)
		return learner != nil && learner.Token != 0, err
	})
	if promoted := r.Find(id); err == nil && (promoted == nil || promoted.Role != catalog.Voting) {
		return nil, member.ErrNotFound // a removal has overtaken it
	}
	if err == nil && awaitsAnswer(ctx) {
		m.node.Members().PromotionAnswered(id)
	}
	return r, err
}

// awaitsAnswer reports whether an answer that is sent now can be expected to reach the caller.
func awaitsAnswer(ctx context.Context) bool {
	deadline, limited := ctx.Deadline()
	return ctx.Err() == nil && (!limited || time.Until(deadline) > answerMargin)
}

func (m etcdMembers) Remove(ctx context.Context, id shard.NodeID) (catalog.Roster, error) {
	return m.complete(ctx, id, m.node.Members().Remove, func(leaving *catalog.Member) bool { return leaving == nil })
}

// complete begins a change of a member, and returns the first roster in which it is over.
func (m etcdMembers) complete(ctx context.Context, id shard.NodeID,
	begin func(shard.NodeID, func(catalog.Roster, error)), over func(*catalog.Member) bool) (catalog.Roster, error) {
	ctx, cancel := context.WithTimeout(ctx, memberChangeWait)
	defer cancel()
	r, err := await.MetaWrite(ctx, func(done func(catalog.Roster, error)) { begin(id, done) })
	if err != nil || over(r.Find(id)) {
		return r, err
	}
	err = retry.Do(ctx, memberChangeBackoff, func() (again bool, err error) {
		r, err = m.List(ctx, true)
		return err != nil || !over(r.Find(id)), nil
	})
	return r, err
}

// MoveLeader moves the leader of the meta shard, which is the one that Status names.
func (m etcdMembers) MoveLeader(ctx context.Context, target shard.NodeID) error {
	meta, leader, _ := m.node.Meta()
	if leader != m.identity.Node {
		return member.ErrNotLeader
	}
	r, err := m.List(ctx, true)
	if err != nil {
		return err
	}
	if t := r.Find(target); t == nil || t.Role != catalog.Voting || t.Leaving {
		return member.ErrBadTransferee
	}
	ctx, cancel := context.WithTimeout(ctx, memberChangeWait)
	defer cancel()
	if _, has := meta.ReplicaOn(target); !has {
		other := slices.IndexFunc(meta.Replicas, func(r shard.Replica) bool { return r.Node != leader })
		move := &pb.ChangeReplicasRequest{Shard: uint64(shard.MetaID), TargetNode: uint64(target)}
		if other >= 0 {
			move.SourceNode = uint64(meta.Replicas[other].Node)
		}
		if _, err := m.admin.Load().ChangeReplicas(ctx, move); err != nil {
			return err
		}
	}
	err = retry.Do(ctx, memberChangeBackoff, func() (again bool, err error) {
		meta, _, _ = m.node.Meta()
		own, has := meta.ReplicaOn(target)
		return !has || own.Role != shard.Voter, nil
	})
	if err != nil {
		return err
	}
	transfer := &pb.TransferLeaderRequest{Shard: uint64(shard.MetaID), TargetNode: uint64(target)}
	_, err = m.admin.Load().TransferLeader(ctx, transfer)
	return err
}

// memberCallOf returns the call that a request of Cluster.Info carries. A client's certificate makes none.
func memberCallOf(ctx context.Context, q *pb.InfoRequest) (call join.MemberCall, ok bool) {
	caller, shown := certs.CallerFromContext(ctx)
	m := cmp.Or(q.CheckedMemberCall, q.MemberCall)
	if m == nil || (shown && caller.Identity.Role != certs.Node) || authn.FromContext(ctx).IsClientOnPeerPort() {
		return call, false
	}
	cluster, err := api.ToClusterID(m.ClusterId)
	call = join.MemberCall{Cluster: cluster, Address: m.Address, Majority: m.Majority, Certified: shown}
	call.Callee.Address, call.Callee.Name, call.Callee.TokenDigest = m.CalleeAddress, m.CalleeName, m.CalleeTokenDigest
	return call, err == nil
}

// memberInfo is the service Cluster of a node that has started. It tells the node of calls.
type memberInfo struct {
	pb.ClusterServer
	members  *node.Members
	insecure bool // every caller may act as a node
}

func (m memberInfo) Info(ctx context.Context, q *pb.InfoRequest) (*pb.InfoResponse, error) {
	if call, ok := memberCallOf(ctx, q); ok {
		call.Certified = call.Certified || m.insecure
		m.members.Called(call)
	}
	return m.ClusterServer.Info(ctx, q)
}

// gauges returns those of the certificates, and of a member's flags that `kiloraft doctor` judges.
func (s *server) gauges() []node.Gauge {
	all := s.certificateGauges()
	if s.cfg.Peers == nil || s.etcdPort == nil {
		return all
	}
	oneIf := map[bool]float64{true: 1}
	return append(all,
		node.Gauge{Name: "member_founds_if_wiped", Value: oneIf[s.cfg.Member.FoundsIfWiped],
			Help: "1 if --initial-cluster lists only this member and --initial-cluster-state is new, so that the " +
				"member would bootstrap a new cluster after losing its data; 0 otherwise."},
		node.Gauge{Name: "member_shares_authority", Value: oneIf[s.security.source.AdmitsClientsOf(s.etcdPort.certs)],
			Help: "1 if peer and client certificates share the same CAs and no flag restricts which certificates " +
				"identify members, 0 otherwise."})
}

// announceMember waits until a member is ready, writes the settings of its flags, and calls Config.Ready.
func (s *server) announceMember(ctx context.Context) {
	if s.cfg.Member == nil {
		return
	}
	if err := (takeoverRunner{s, s.node.Members()}).awaitReady(ctx); err != nil {
		s.stop(err)
		return
	}
	s.security.hold.members.Store(nil)
	history := historyFlags{flags: s.cfg.Member, catalog: s.node.Catalog()}
	history.write(ctx)
	for name, value := range s.cfg.Member.Settings {
		_ = retry.Do(ctx, memberChangeBackoff, func() (again bool, err error) {
			_, err = s.admin.Load().SetSetting(ctx, &pb.SetSettingRequest{Name: name, Value: value})
			return err != nil, err
		})
	}
	_ = retry.Do(ctx, memberChangeBackoff, func() (again bool, err error) {
		err = s.raiseSnapshotRate(ctx)
		return err != nil, err
	})
	s.logStandby(ctx)
	if ctx.Err() == nil && s.cfg.Ready != nil {
		s.cfg.Ready(s.identity)
	}
}

// logStandby says what --standby has come to. Tools wait for the line about readiness, so a standby logs that too.
func (s *server) logStandby(ctx context.Context) {
	if !s.cfg.Standby && !s.standby.hint.Load() {
		return
	}
	switch err := checkServes(ctx, s.node); {
	case errors.Is(err, shard.ErrStandby):
		s.log.Info("this cluster is a standby and does not serve clients until it is promoted; " +
			"run `kiloraft standby run` to replicate into it")
	case err == nil && s.cfg.Standby:
		s.log.Warn("ignoring --standby because this cluster already exists and is serving clients; a new standby " +
			"requires empty data directories on all members")
	}
}

// raiseSnapshotRate leaves a value that an operator has set.
func (s *server) raiseSnapshotRate(ctx context.Context) error {
	values, err := await.Meta(ctx, s.node.Catalog().ListSettings)
	isSet := func(v catalog.SettingValue) bool { return v.Name == catalog.SnapshotRate && v.Set }
	if err != nil || slices.ContainsFunc(values, isSet) {
		return err
	}
	_, err = s.admin.Load().SetSetting(ctx, &pb.SetSettingRequest{Name: catalog.SnapshotRate, Value: memberSnapshotRate})
	return err
}
