package server_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/etcd/autocompact"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/clusterid"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// etcdNode is a node in the test's process that is started by etcd's flags.
type etcdNode struct {
	etcdpb.ClusterClient
	etcdpb.MaintenanceClient
	etcdpb.KVClient
	t       *testing.T
	cfg     server.Config
	conn    *grpc.ClientConn
	node    shard.NodeID    // once it is ready
	id      uint64          // its member ID, likewise
	cluster shard.ClusterID // likewise
	ready   chan struct{}
	ended   chan struct{}
	err     error // of Run, once it has ended
	stop    func()
}

// newEtcdNodes returns nodes that are not started. The first founders of them list each other.
func newEtcdNodes(t *testing.T, nodes, founders int) (all []*etcdNode) {
	t.Parallel()
	var list []member.Peer
	for i := range nodes {
		address, name := porttest.Reserve(t), string(rune('a'+i))
		conn, err := grpc.NewClient("passthrough:///"+address,
			append(api.DialOptions(), grpc.WithTransportCredentials(insecure.NewCredentials()))...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		m := &member.Config{Name: name, PeerURLs: []string{"http://" + address}, ClientURLs: []string{"http://" + name + ":1"}}
		list = append(list, member.Peer{Name: name, URLs: m.PeerURLs})
		all = append(all, &etcdNode{t: t, conn: conn, ClusterClient: etcdpb.NewClusterClient(conn),
			MaintenanceClient: etcdpb.NewMaintenanceClient(conn), KVClient: etcdpb.NewKVClient(conn),
			cfg: server.Config{Store: t.TempDir(), Listen: address, Insecure: true, MemoryBytes: 32 << 20, Member: m,
				Logger: slog.New(slog.DiscardHandler)}})
	}
	for i, n := range all {
		n.cfg.Member.InitialCluster, n.cfg.Member.Existing = list[:max(i+1, founders)], i >= founders
	}
	return all
}

func (n *etcdNode) start() {
	ctx, cancel := context.WithCancel(n.t.Context())
	ready, ended, cfg := make(chan struct{}), make(chan struct{}), n.cfg
	n.ready, n.ended, n.stop = ready, ended, func() { cancel(); <-ended }
	cfg.Ready = func(id storage.Identity) {
		n.node, n.id = id.Node, clusterid.MemberID(id.Cluster, clusterversion.Newest, id.Node)
		n.cluster = id.Cluster
		close(ready)
	}
	go func() { n.err = server.Run(ctx, cfg); close(ended) }()
	n.t.Cleanup(n.stop)
}

func startEtcdNodes(nodes ...*etcdNode) {
	for _, n := range nodes {
		n.start()
	}
	for _, n := range nodes {
		select {
		case <-n.ready:
		case <-n.ended:
			n.t.Fatalf("member %s has ended: %v", n.cfg.Member.Name, n.err)
		case <-time.After(time.Minute):
			n.t.Fatalf("member %s is not ready", n.cfg.Member.Name)
		}
	}
}

// must returns the result of a call that must succeed.
func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

func (n *etcdNode) expect(want error) func(any, error) {
	return func(_ any, err error) {
		n.t.Helper()
		if !errors.Is(err, want) {
			n.t.Fatalf("got %v, want %v", err, want)
		}
	}
}

// expectList checks the members' names, with a star for a learner and a dash for none, and the voters of all shards.
func (n *etcdNode) expectList(want string, voters int) {
	n.t.Helper()
	var names []string
	for _, m := range must(n.MemberList(n.t.Context(), &etcdpb.MemberListRequest{Linearizable: true})).Members {
		name := m.Name
		if name == "" {
			name = "-"
		} else if !slices.Equal(m.ClientURLs, []string{"http://" + name + ":1"}) {
			n.t.Errorf("member %v", m)
		}
		if m.IsLearner {
			name += "*"
		}
		names = append(names, name)
	}
	if got := strings.Join(names, " "); got != want {
		n.t.Fatalf("the members are %q, want %q", got, want)
	}
	for _, s := range must(pb.NewClusterClient(n.conn).ListShards(n.t.Context(), &pb.ListShardsRequest{})).Shards {
		isLearner := func(r *pb.Replica) bool { return shard.Role(r.Role) == shard.Learner }
		if got := slices.DeleteFunc(s.Descriptor_.Replicas, isLearner); len(got) != voters {
			n.t.Fatalf("shard %d has the voters %v, want %d", s.Descriptor_.Id, got, voters)
		}
	}
}

func (n *etcdNode) add(other *etcdNode, learner bool) (*etcdpb.MemberAddResponse, error) {
	return n.MemberAdd(n.t.Context(), &etcdpb.MemberAddRequest{PeerURLs: other.cfg.Member.PeerURLs, IsLearner: learner})
}

func (n *etcdNode) promote(id uint64) (*etcdpb.MemberPromoteResponse, error) {
	return n.MemberPromote(n.t.Context(), &etcdpb.MemberPromoteRequest{ID: id})
}

func (n *etcdNode) remove(id uint64) (*etcdpb.MemberRemoveResponse, error) {
	return n.MemberRemove(n.t.Context(), &etcdpb.MemberRemoveRequest{ID: id})
}

func (n *etcdNode) status() *etcdpb.StatusResponse {
	return must(n.Status(n.t.Context(), &etcdpb.StatusRequest{}))
}

func (n *etcdNode) put() {
	must(n.Put(n.t.Context(), &etcdpb.PutRequest{Key: []byte("k"), Value: []byte("v")}))
}

func (n *etcdNode) expectKey() {
	n.t.Helper()
	if r := must(n.Range(n.t.Context(), &etcdpb.RangeRequest{Key: []byte("k")})); r.Count != 1 {
		n.t.Fatal("the key is lost")
	}
}

func (n *etcdNode) awaitRefusal(text string) {
	n.t.Helper()
	clustertest.Eventually(n.t, "the node says what it waits for", func() error {
		r, err := pb.NewClusterClient(n.conn).Info(n.t.Context(), &pb.InfoRequest{})
		if len(r.GetClusterId()) > 0 {
			n.t.Fatal("the node has a cluster")
		}
		if !strings.Contains(r.GetUninitialized().GetWaitsFor(), text) {
			return fmt.Errorf("%v, %v", r, err)
		}
		return nil
	})
}

func TestMembersGrowToThreeAndShrinkToOne(t *testing.T) {
	cputest.Long(t)
	nodes := newEtcdNodes(t, 3, 1)
	a, b, c := nodes[0], nodes[1], nodes[2]
	startEtcdNodes(a)
	a.put()
	id := must(a.add(b, true)).Member.ID
	a.expectList("a -*", 1)
	a.expect(rpctypes.ErrGRPCLearnerNotReady)(a.promote(id))
	a.expect(rpctypes.ErrGRPCTooManyLearners)(a.add(c, true))
	startEtcdNodes(b)
	a.expectList("a b*", 1)
	if s := b.status(); !s.IsLearner || s.Header.Revision < 2 || b.id != id || s.DbSizeQuota < s.DbSize {
		t.Errorf("learner %d has the status %v", id, s)
	}
	a.expect(rpctypes.ErrGRPCBadLeaderTransferee)(a.MoveLeader(t.Context(), &etcdpb.MoveLeaderRequest{TargetID: id}))
	clustertest.Eventually(t, "the learner is promoted", func() error { _, err := a.promote(id); return err })
	a.expectList("a b", 2)
	must(b.add(c, false))
	a.expectList("a b -", 2)
	startEtcdNodes(c)
	a.expectList("a b c", 3)

	for i, n := range nodes[:2] {
		must(n.remove(n.id))
		c.expectList([]string{"b c", "c"}[i], 2-i)
		if <-n.ended; !errors.Is(n.err, catalog.ErrRemoved) {
			t.Errorf("a removed member ends with %v", n.err)
		}
	}
	c.stop()
	startEtcdNodes(c)
	c.expectKey()
}

func TestMemberCallsRefuseAsEtcdDoes(t *testing.T) {
	nodes := newEtcdNodes(t, 2, 1)
	a, b, ctx := nodes[0], nodes[1], t.Context()
	startEtcdNodes(a)
	b.start()
	if <-b.ended; !strings.Contains(fmt.Sprint(b.err), "etcdctl member add") {
		t.Errorf("a member that was not added ends with %v", b.err)
	}
	update := func(id uint64, urls ...string) (any, error) {
		return a.MemberUpdate(ctx, &etcdpb.MemberUpdateRequest{ID: id, PeerURLs: urls})
	}
	a.expect(rpctypes.ErrGRPCMemberBadURLs)(a.MemberAdd(ctx, &etcdpb.MemberAddRequest{PeerURLs: []string{"x"}}))
	a.expect(rpctypes.ErrGRPCMemberBadURLs)(update(a.id))
	a.expect(rpctypes.ErrGRPCPeerURLExist)(a.add(a, false))
	a.expect(rpctypes.ErrGRPCMemberNotFound)(a.remove(99))
	a.expect(rpctypes.ErrGRPCMemberNotFound)(a.promote(99))
	a.expect(rpctypes.ErrGRPCMemberNotFound)(update(99, "http://x:1"))
	a.expect(rpctypes.ErrGRPCMemberNotLearner)(a.promote(a.id))
	id := must(a.add(b, false)).Member.ID
	a.expect(rpctypes.ErrGRPCMemberNotEnoughStarted)(a.remove(a.id))
	a.expect(rpctypes.ErrGRPCPeerURLExist)(update(id, a.cfg.Member.PeerURLs[0]))
	urls := []string{"https://z:2", "http://y:1"}
	r := must(update(id, urls...)).(*etcdpb.MemberUpdateResponse)
	if !slices.Equal(r.Members[1].PeerURLs, urls) {
		t.Errorf("after an update: %v", r.Members)
	}
	must(a.remove(id))
	a.expectList("a", 1)
}

func TestMembersFoundOnlyIfAllAgree(t *testing.T) {
	cputest.Long(t)
	nodes := newEtcdNodes(t, 3, 3)
	a, b, c := nodes[0], nodes[1], nodes[2]
	a.start()
	b.start()
	a.awaitRefusal("a response from " + c.cfg.Listen + ", which")
	good := *c.cfg.Member
	for text, spoil := range map[string]func(*member.Config){
		"another --initial-cluster-token": func(m *member.Config) { m.Token = "other" },
		"has --initial-cluster b=":        func(m *member.Config) { m.InitialCluster = m.InitialCluster[1:] },
		"--initial-cluster-state=new":     func(m *member.Config) { m.Existing = true },
	} {
		c.cfg.Member = new(good)
		spoil(c.cfg.Member)
		b.stop() // or else b and c would found by the shorter list
		c.start()
		b.start()
		a.awaitRefusal(text)
		c.stop()
	}
	c.cfg.Member = &good
	startEtcdNodes(c)
	c.expectList("a b c", 3)
}

func TestAWipedMemberJoinsUnderANewID(t *testing.T) {
	cputest.Long(t)
	nodes := newEtcdNodes(t, 3, 3)
	a, b, c := nodes[0], nodes[1], nodes[2]
	startEtcdNodes(nodes...)
	a.put()
	a.stop()
	b.expect(rpctypes.ErrGRPCUnhealthy)(b.remove(c.id))
	must(0, os.RemoveAll(a.cfg.Store))
	old := a.id
	startEtcdNodes(a)
	if a.id == old {
		t.Fatalf("the empty store has got the ID %d again", old)
	}
	a.expectKey()
	clustertest.Eventually(t, "the old member is gone", func() error {
		if r := must(b.MemberList(t.Context(), &etcdpb.MemberListRequest{})); len(r.Members) != 3 {
			return errors.New(r.String())
		}
		return nil
	})
	b.expectList("b c a", 3)
}

func TestMembersCopyFasterUnlessAnOperatorSaysOtherwise(t *testing.T) {
	n := newEtcdNodes(t, 1, 1)[0]
	expectRate := func(want string) {
		t.Helper()
		q := &pb.ListSettingsRequest{}
		all := must(pb.NewClusterClient(n.conn).ListSettings(t.Context(), q, grpc.WaitForReady(true))).Settings
		rate := all[slices.IndexFunc(all, func(s *pb.Setting) bool { return s.Name == catalog.SnapshotRate })]
		if rate.Value != want {
			t.Fatalf("the rate is %s, want %s", rate.Value, want)
		}
	}
	startEtcdNodes(n)
	expectRate("256MiB")
	must(pb.NewAdminClient(n.conn).SetSetting(t.Context(), &pb.SetSettingRequest{Name: catalog.SnapshotRate, Value: "40MiB"}))
	n.stop()
	startEtcdNodes(n)
	expectRate("40MiB")
}

func TestMembersCompactAsTheirFlagsSay(t *testing.T) {
	cputest.Long(t)
	n := newEtcdNodes(t, 1, 1)[0]
	n.cfg.Member.Compaction = autocompact.Policy{Period: time.Second}
	startEtcdNodes(n)
	put := &etcdpb.PutRequest{Key: []byte("k")}
	first := must(n.Put(t.Context(), put, grpc.WaitForReady(true))).Header.Revision
	must(n.Put(t.Context(), put))
	clustertest.Eventually(t, "the first revision is compacted", func() error {
		_, err := n.Range(t.Context(), &etcdpb.RangeRequest{Key: put.Key, Revision: first})
		if !errors.Is(err, rpctypes.ErrGRPCCompacted) {
			return errors.Join(errors.New("it is not"), err)
		}
		return nil
	})
	for _, s := range must(pb.NewClusterClient(n.conn).ListSettings(t.Context(), &pb.ListSettingsRequest{})).Settings {
		if (s.Name == catalog.KVRetention && s.Set) || (s.Name == catalog.EtcdHistorySize && s.Value != "2GiB") {
			t.Error(s)
		}
	}
}

func TestChosenHistorySettingsOutlastAStartWithoutFlags(t *testing.T) {
	n := newEtcdNodes(t, 1, 1)[0]
	restart := func(policy autocompact.Policy, quota int64, want string) {
		t.Helper()
		n.stop()
		n.cfg.Member.Compaction, n.cfg.Member.QuotaBytes = policy, quota
		startEtcdNodes(n)
		values := map[string]string{}
		q := &pb.ListSettingsRequest{}
		for _, s := range must(pb.NewClusterClient(n.conn).ListSettings(t.Context(), q, grpc.WaitForReady(true))).Settings {
			values[s.Name] = s.Value
		}
		if got := values[catalog.EtcdCompaction] + " " + values[catalog.EtcdHistorySize]; got != want {
			t.Errorf("with %v and %d: %s, want %s", policy, quota, got, want)
		}
	}
	startEtcdNodes(n)
	for name, value := range map[string]string{catalog.EtcdCompaction: "8h", catalog.EtcdHistorySize: "1GiB"} {
		q := &pb.SetSettingRequest{Name: name, Value: value}
		must(pb.NewAdminClient(n.conn).SetSetting(t.Context(), q, grpc.WaitForReady(true)))
	}
	restart(autocompact.Policy{Off: true}, 0, "8h 1GiB")
	restart(autocompact.Policy{Revisions: 5}, 1<<20, "5 revisions 1MiB")
	restart(autocompact.Policy{Off: true}, 0, "off 2GiB")

	// A reset returns to etcd's default, which keeps all history. It also ends the choice of the earlier value.
	admin := pb.NewAdminClient(n.conn)
	must(admin.SetSetting(t.Context(), &pb.SetSettingRequest{Name: catalog.EtcdCompaction, Value: "8h"}))
	for name, want := range map[string]string{
		catalog.EtcdCompaction: "off", catalog.EtcdHistorySize: "2GiB", catalog.SnapshotRate: "256MiB",
	} {
		s := must(admin.ResetSetting(t.Context(), &pb.ResetSettingRequest{Name: name})).Setting
		if s.Value != want || s.MemberValue != want {
			t.Errorf("a reset gives %v, want %s", s, want)
		}
	}
	restart(autocompact.Policy{Period: 8 * time.Hour}, 0, "8h 2GiB")
	restart(autocompact.Policy{Off: true}, 0, "off 2GiB")
}

func TestFiveMembersAreFiveVoters(t *testing.T) {
	cputest.Long(t)
	nodes := newEtcdNodes(t, 5, 3)
	startEtcdNodes(nodes[:3]...)
	for _, n := range nodes[3:] {
		must(nodes[0].add(n, false))
		startEtcdNodes(n)
	}
	nodes[0].expectList("a b c d e", 5)
}

func TestMoveLeaderGivesTheTargetAVote(t *testing.T) {
	cputest.Long(t)
	nodes := newEtcdNodes(t, 4, 4)
	a, ctx := nodes[0], t.Context()
	startEtcdNodes(nodes...)
	must(pb.NewAdminClient(a.conn).SetSetting(ctx, &pb.SetSettingRequest{Name: catalog.PlacementReplicas, Value: "3"}))
	var target *etcdNode
	clustertest.Eventually(t, "a member has lost its replica of the meta shard", func() error {
		meta := must(pb.NewClusterClient(a.conn).ListShards(ctx, &pb.ListShardsRequest{})).Shards[0].Descriptor_
		for _, target = range nodes {
			if !slices.ContainsFunc(meta.Replicas, func(r *pb.Replica) bool { return r.Node == uint64(target.node) }) {
				return nil
			}
		}
		return errors.New(meta.String())
	})
	move := &etcdpb.MoveLeaderRequest{TargetID: target.id}
	target.expect(rpctypes.ErrGRPCNotLeader)(target.MoveLeader(ctx, move))
	leading := a.status().Leader
	must(nodes[slices.IndexFunc(nodes, func(n *etcdNode) bool { return n.id == leading })].MoveLeader(ctx, move))
	if leader := target.status().Leader; leader != target.id {
		t.Errorf("member %d leads, want %d", leader, target.id)
	}
}

func TestARemovalCannotBeCancelled(t *testing.T) {
	cputest.Long(t)
	nodes := newEtcdNodes(t, 3, 3)
	a, c, ctx := nodes[0], nodes[2], t.Context()
	startEtcdNodes(nodes...)
	admin := pb.NewAdminClient(a.conn)
	must(admin.SetSetting(ctx, &pb.SetSettingRequest{Name: catalog.PlacementPaused, Value: "true"}))
	go func() { _, _ = a.remove(c.id) }()
	var ops []*pb.Operation
	clustertest.Eventually(t, "the removal has begun", func() error {
		if ops = must(pb.NewClusterClient(a.conn).ListOperations(ctx, &pb.ListOperationsRequest{})).Operations; ops == nil {
			return errors.New("there is no operation")
		}
		return nil
	})
	if _, err := admin.CancelOperation(ctx, &pb.CancelOperationRequest{Id: ops[0].Id}); err == nil {
		t.Error("the removal was cancelled, and the driver begins it again")
	}
}

// A takeover waits for under-replicated shards before it loads.
func TestNoShardLacksTheVoteOfALearner(t *testing.T) {
	nodes := newEtcdNodes(t, 2, 1)
	startEtcdNodes(nodes[0])
	must(nodes[0].add(nodes[1], true))
	startEtcdNodes(nodes[1])
	clustertest.Eventually(t, "both members are live, and the cluster is healthy", func() error {
		s, err := pb.NewClusterClient(nodes[0].conn).Status(t.Context(), &pb.StatusRequest{})
		if s.GetNodesLive() != 2 || s.UnderReplicated > 0 || !s.Healthy {
			return fmt.Errorf("%q, %v", s.GetProblems(), err)
		}
		return nil
	})
}
