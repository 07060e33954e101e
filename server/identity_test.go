package server_test

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/credentials"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/network/certs/certstest"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

func TestAStrangerAtAMembersAddressIsNotCaptured(t *testing.T) {
	for name, change := range map[string]func(*member.Config){
		"another name": func(m *member.Config) {
			m.Name, m.InitialCluster = "scratch", []member.Peer{{Name: "scratch", URLs: m.PeerURLs}}
		},
		"another token": func(m *member.Config) { m.Token, m.LatestToken = "scratch", "scratch" },
	} {
		t.Run(name, func(t *testing.T) {
			stranger := newLoneFounder(t)[0]
			change(stranger.cfg.Member)
			startEtcdNodes(stranger)
			if must(stranger.Range(t.Context(), &etcdpb.RangeRequest{Key: []byte("k")})).Count != 0 {
				t.Error("it serves the cluster's keys")
			}
		})
	}
}

func TestALoneNodeAtAJoinedNodesAddressIsNotCaptured(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := clustertest.Start(t, clustertest.Config{Nodes: 3})
	clusterAt := func(i int) string {
		c := must(client.Open(t.Context(), client.Options{Endpoints: c.Endpoints[i : i+1], DialTimeout: time.Minute}))
		defer c.Close()
		return c.Cluster().String()
	}
	own := clusterAt(0)
	for i := range 3 {
		c.StopNode(i)
	}
	c.StartNode(0) // without a quorum, it has only its own copy of the node records
	c.Configs[2].Store, c.Configs[2].Join, c.Configs[2].InitAlone = t.TempDir(), nil, true
	c.StartNode(2)
	if clusterAt(2) == own {
		t.Error("it has joined")
	}
}

// noCallee stands for the call of a cluster below version 13.
const noCallee = "-"

// newCalledMember returns a member that is not started, and a function that calls it for another cluster.
func newCalledMember(t *testing.T) (*etcdNode, func(*pb.MemberCall)) {
	cputest.Long(t)
	a, ca := newEtcdNodes(t, 1, 1)[0], certstest.NewAuthority(t, "etcd")
	own := ca.Issue("a", certstest.Options{Server: true})
	a.trust(peerConfig(ca, own))
	a.cfg.Member.Remote = true
	caller := porttest.Reserve(t)
	return a, func(call *pb.MemberCall) {
		call.ClusterId, call.Address = []byte("0123456789abcdef"), caller
		q := &pb.InfoRequest{MemberCall: call}
		if call.CalleeName != noCallee {
			q = &pb.InfoRequest{CheckedMemberCall: call}
			call.CalleeAddress = a.cfg.Listen
		}
		call.CalleeName = cmp.Or(call.CalleeName, a.cfg.Member.Name)
		clustertest.Eventually(t, "the call arrives", func() error {
			conn := a.dial("passthrough:///"+a.cfg.Listen, credentials.NewTLS(ca.ClientConfig(own)))
			defer conn.Close()
			_, err := pb.NewClusterClient(conn).Info(t.Context(), q)
			select {
			case <-a.ended: // of the call, before it could respond
				return nil
			default:
				return err
			}
		})
	}
}

func TestWhichSingleMemberACallEnds(t *testing.T) {
	move := func(a *etcdNode) {
		a.cfg.Listen = porttest.Reserve(a.t)
		a.cfg.Member.PeerURLs = []string{"http://" + a.cfg.Listen}
	}
	shrink := func(a *etcdNode) { a.cfg.Member.InitialCluster = append(a.cfg.Member.InitialCluster, member.Peer{}) }
	for name, c := range map[string]struct {
		change         func(*etcdNode) // before a second start; nil: there is none
		callee         string
		restored, ends bool
	}{
		"one that may be an accident": {change: func(*etcdNode) {}, ends: true},
		"one of an older cluster":     {callee: noCallee, ends: true},
		"one with another name":       {callee: "b"},
		"a restored one":              {restored: true},
		"one that once joined":        {change: func(a *etcdNode) { a.cfg.Member.Existing = true }},
		"one that has moved":          {change: move},
		"one that has shrunk":         {change: shrink},
	} {
		t.Run(name, func(t *testing.T) {
			a, call := newCalledMember(t)
			if c.restored {
				a.haveEtcdData(1, member.EtcdState{Applied: 1, Digest: 1})
			}
			startEtcdNodes(a)
			if c.change != nil {
				a.stop()
				c.change(a)
				startEtcdNodes(a)
			}
			call(&pb.MemberCall{Majority: true, CalleeName: c.callee})
			if c.ends {
				if <-a.ended; !errors.Is(a.err, node.ErrSecondCluster) {
					t.Errorf("it ends with %v", a.err)
				}
				return
			}
			_, err := a.Put(t.Context(), &etcdpb.PutRequest{Key: []byte("k")})
			if a.stop(); err != nil || a.err != nil {
				t.Fatalf("a put returns %v, and the member ends with %v", err, a.err)
			}
			a.cfg.Member.Etcd, a.cfg.EtcdFiles = nil, nil
			startEtcdNodes(a) // a store that was taken out of service does not start
		})
	}
}

func TestARestoreIgnoresOldMembersWithoutAQuorum(t *testing.T) {
	a, call := newCalledMember(t)
	a.haveEtcdData(1, member.EtcdState{Applied: 1, Digest: 1})
	a.start()
	clustertest.Eventually(t, "the member is ready", func() error {
		call(&pb.MemberCall{})
		select {
		case <-a.ready:
			return nil
		default:
			return errors.New("it waits")
		}
	})
}

// newMemberWithVolume returns the first and the last of three members. The last has stopped, and its data directory is
// moved away until mount is called.
func newMemberWithVolume(t *testing.T) (a, c *etcdNode, mount func()) {
	cputest.Long(t)
	nodes, ca := newEtcdNodes(t, 3, 3), certstest.NewAuthority(t, "etcd")
	for _, n := range nodes {
		n.trust(peerConfig(ca, ca.Issue(n.cfg.Member.Name, certstest.Options{Server: true})))
		n.cfg.Member.DataDir = t.TempDir()
		n.cfg.Store = datadir.Dir(n.cfg.Member.DataDir).Store()
	}
	startEtcdNodes(nodes...)
	a, c = nodes[0], nodes[2]
	a.put()
	c.stop()
	dir, volume := c.cfg.Member.DataDir, filepath.Join(t.TempDir(), "volume")
	must(0, os.Rename(dir, volume))
	return a, c, func() { must(0, errors.Join(os.RemoveAll(dir), os.Rename(volume, dir))) }
}

func TestAMemberSurvivesAStartWithoutItsVolume(t *testing.T) {
	a, c, mount := newMemberWithVolume(t)
	startEtcdNodes(c)
	clustertest.Eventually(t, "the first store is unlisted", func() error {
		if len(must(a.MemberList(t.Context(), &etcdpb.MemberListRequest{Linearizable: true})).Members) != 3 {
			return errors.New("it is listed")
		}
		return nil
	})
	c.stop()
	mount()
	startEtcdNodes(c)
	c.expectKey()
	must(os.Stat(datadir.Dir(c.cfg.Member.DataDir).OldStore()))
}

func TestARemovedMemberStaysOutAfterItsURLIsAddedAgain(t *testing.T) {
	a, c, mount := newMemberWithVolume(t)
	must(a.remove(c.id))
	must(a.add(c, false))
	startEtcdNodes(c)
	c.stop()
	mount()
	c.start()
	select {
	case <-c.ready:
		t.Error("it has rejoined")
	case <-c.ended:
		if !errors.Is(c.err, catalog.ErrRemoved) {
			t.Errorf("it ends with %v", c.err)
		}
	}
}
