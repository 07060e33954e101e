package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/crashtest"
)

// Package test/releases/upgrade tests the migration beside the binaries of earlier releases.

func TestMayMigrate(t *testing.T) {
	const voter, learner, incoming, outgoing = shard.Voter, shard.Learner, shard.Incoming, shard.Outgoing
	const silent, waiting, migrated = peerSilent, peerWaiting, peerMigrated
	for name, c := range map[string]struct {
		roles []shard.Role // in the meta shard, of nodes 1, 2 and so on; this is node 1
		peers []peerState  // of nodes 2, 3 and so on
		want  bool
	}{
		"the only node":                {[]shard.Role{voter}, nil, true},
		"all others are silent":        {[]shard.Role{voter, voter, voter}, []peerState{silent, silent}, false},
		"two of three":                 {[]shard.Role{voter, voter, voter}, []peerState{waiting, silent}, true},
		"two of five":                  {[]shard.Role{voter, voter, voter, voter, voter}, []peerState{waiting}, false},
		"a learner does not count":     {[]shard.Role{voter, learner, voter}, []peerState{waiting, silent}, false},
		"nor does a node without meta": {[]shard.Role{voter, voter}, []peerState{silent, waiting}, false},
		"one half of a joint quorum":   {[]shard.Role{voter, incoming, outgoing}, []peerState{waiting, silent}, false},
		"both halves":                  {[]shard.Role{voter, incoming, outgoing}, []peerState{waiting, waiting}, true},
		"no replica of the meta shard": {nil, []peerState{waiting, waiting}, false},
		"another node has migrated":    {nil, []peerState{silent, migrated}, true},
	} {
		m := storage.Membership{Identity: storage.Identity{Node: 1}}
		for i, role := range c.roles {
			m.Meta.Replicas = append(m.Meta.Replicas, shard.Replica{Node: shard.NodeID(1 + i), Role: role})
		}
		var answers []peerAnswer
		for i, state := range c.peers {
			answers = append(answers, peerAnswer{node: shard.NodeID(2 + i), state: state})
		}
		if got := mayMigrate(m, answers); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

// fakePeer answers as node 2 of a cluster.
type fakePeer struct {
	pb.UnimplementedClusterServer
	pb.UnimplementedPeerServer
	cluster  shard.ClusterID
	versions atomic.Pointer[pb.ClusterVersions] // nil: it is unavailable
	asked    atomic.Int64
}

func (p *fakePeer) Info(context.Context, *pb.InfoRequest) (*pb.InfoResponse, error) {
	defer p.asked.Add(1)
	versions := p.versions.Load()
	if versions == nil {
		return nil, errors.New("unavailable")
	}
	info := &pb.InfoResponse{ClusterId: p.cluster[:], NodeId: 2, NewestClusterVersion: versions.Newest}
	if waits := versions.Newest > 14 && versions.Active < 14; !waits {
		info.Nodes = []*pb.NodeAddress{{NodeId: 2, Address: "127.0.0.1:1"}}
	}
	return info, nil
}

func (p *fakePeer) NodeReport(context.Context, *pb.NodeReportRequest) (*pb.NodeReportResponse, error) {
	return &pb.NodeReportResponse{Node: &pb.NodeInfo{Id: 2, ClusterVersions: p.versions.Load()}}, nil
}

// oldStoreBesidePeer returns a node whose store is at version 13, and the other voter of its meta shard.
func oldStoreBesidePeer(t *testing.T) (Config, *fakePeer) {
	cfg, peer, served := testConfig(t), &fakePeer{}, grpc.NewServer()
	pb.RegisterClusterServer(served, peer)
	pb.RegisterPeerServer(served, peer)
	l := succeed(net.Listen("tcp", "127.0.0.1:0"))
	createClusterAt(t, &cfg, 1, clusterversion.V13, func(e *storage.Engine, b *storage.Batch, id storage.Identity) {
		peer.cluster = id.Cluster
		meta, _, _ := e.ReplicaState(shard.MetaID)
		d := &meta.Descriptor
		d.Replicas = append(d.Replicas, shard.Replica{ID: d.NextReplica, Node: 2, Role: shard.Voter})
		d.NextReplica++
		b.PutReplicaState(shard.MetaID, &meta)
		b.PutAddress(2, storage.NodeAddress{Address: l.Addr().String(), Incarnation: 1})
	})
	go func() { _ = served.Serve(l) }() // it ends with Stop
	t.Cleanup(served.Stop)
	return cfg, peer
}

func expectStoreFormat(t *testing.T, store string, v clusterversion.Version) {
	t.Helper()
	want := fmt.Sprintf("format %d,", 3+v)
	if text := succeed(os.ReadFile(filepath.Join(store, "KILORAFT"))); !bytes.Contains(text, []byte(want)) {
		t.Errorf("the store has %q, want %q", text, want)
	}
}

// A peer that is unreachable at first decides when it returns.
func TestMigrationWaitsForASilentPeer(t *testing.T) {
	for name, c := range map[string]struct {
		peer    *pb.ClusterVersions
		refusal string
	}{
		"an older binary":             {&pb.ClusterVersions{Newest: 13, Minimum: 13, Active: 13}, "with a binary of version 13"},
		"0.14.0, not finalized":       {&pb.ClusterVersions{Newest: 14, Minimum: 13, Active: 13}, "not finalized at version 14"},
		"0.14.0, during finalization": {&pb.ClusterVersions{Newest: 14, Minimum: 14, Active: 13}, ""},
		"0.15.0, which waits too":     {&pb.ClusterVersions{Newest: 15, Minimum: 13, Active: 13}, ""},
		"this binary":                 {&pb.ClusterVersions{Newest: uint32(clusterversion.Newest), Minimum: 14, Active: 14}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg, peer := oldStoreBesidePeer(t)
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			cfg.Ready = func(storage.Identity) { stop() }
			ended := make(chan error, 1)
			go func() { ended <- Run(ctx, cfg) }()
			waittest.Until(t, "the peer was asked several times", func() bool { return peer.asked.Load() >= 3 })
			expectStoreFormat(t, cfg.Store, clusterversion.V13)

			peer.versions.Store(c.peer)
			err := <-ended
			if c.refusal == "" {
				if err != nil {
					t.Error(err)
				}
				expectStoreFormat(t, cfg.Store, clusterversion.Oldest)
				return
			}
			for _, phrase := range []string{c.refusal, "stop all nodes", "node by node to Kiloraft 0.14.0"} {
				if err == nil || !strings.Contains(err.Error(), phrase) {
					t.Errorf("the node ends with %v, want %q", err, phrase)
				}
			}
			expectStoreFormat(t, cfg.Store, clusterversion.V13)
		})
	}
}

func TestAClientIsToldThatANodeWaits(t *testing.T) {
	t.Parallel()
	cfg, _ := oldStoreBesidePeer(t)
	runServer(t, cfg)
	waittest.Eventually(t, "the error names the cause", func() error {
		c, err := client.Open(t.Context(), client.Options{Endpoints: []string{cfg.Listen}, DialTimeout: time.Second})
		if err == nil {
			t.Fatal("a client has connected:", c.Close())
		}
		if strings.Contains(err.Error(), "its log says what it waits for") {
			return nil
		}
		return err
	})
}

// The power fails at every operation on the disk, from the start until the node serves.
func TestMigrationSurvivesEveryCrash(t *testing.T) {
	t.Parallel()
	cfg, key := testConfig(t), []byte("written before")
	createClusterAt(t, &cfg, 1, clusterversion.V1, func(_ *storage.Engine, b *storage.Batch, _ storage.Identity) {
		b.PutVersion(shard.UserKey(key), shard.InitialRevision, storage.VersionHeader{}, key)
	})
	every := 1
	if testing.Short() {
		every = 16
	}
	disk, watched := crashtest.Watch(t, cfg.Store, every), cfg
	watched.disk, watched.Ready = disk.FS(), func(storage.Identity) { disk.NextStage() }
	first := runStoppable(t, watched)
	<-first.ready
	points := disk.Stop()
	first.stop()

	t.Logf("%d points", len(points))
	for _, point := range points {
		t.Run(point.String(), func(t *testing.T) {
			cfg.Store = t.TempDir()
			point.Write(t, cfg.Store, true)
			runServer(t, cfg)
			c := succeed(client.Open(t.Context(), client.Options{Endpoints: []string{cfg.Listen}, DialTimeout: waittest.Patience}))
			defer c.Close()
			if kv, err := c.Get(t.Context(), key); err != nil || !bytes.Equal(kv.Value, key) {
				t.Errorf("the key has %q, %v", kv.Value, err)
			}
			expectStoreFormat(t, cfg.Store, clusterversion.Oldest)
		})
	}
}
