package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// badInput is one input that a node must refuse. check sends it, and returns an error if it is
// accepted, or refused in another way than it should be.
type badInput struct {
	name  string
	check func(s *server) error
}

type badInputGroup struct {
	name   string
	inputs []badInput
}

// TestBadInput sends bad input to a node over every interface: gRPC, streams, raw connections,
// HTTP, commands, flags and files. The node must refuse each input with the reason, as an error of
// package shard, an exit code or an HTTP status. It must go on serving, and its content must not
// change.
func TestBadInput(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	s := startServer(t)
	var groups []string
	total := 0
	for _, g := range []badInputGroup{
		{"keys", badKeysAndValues()}, {"requests", badRequests()}, {"messages", badMessages()}, {"client-streams", badClientStreams()}, {"peer-streams", badPeerStreams()},
		{"snapshots", badSnapshots()}, {"connections", badConnections()}, {"commands", badCommands()}, {"start", badStarts()}, {"stores", damagedStores(t)},
	} {
		for _, c := range g.inputs {
			if err := c.check(s); err != nil {
				t.Errorf("%s: %s: %v", g.name, c.name, err)
			}
			if err := s.checkServing(); err != nil {
				t.Fatalf("%s: after %s: %v", g.name, c.name, err)
			}
		}
		if content := s.content(); !maps.Equal(content, s.initialContent) {
			t.Fatalf("%s: the node has the keys %v, and had %v before", g.name, slices.Sorted(maps.Keys(content)), slices.Sorted(maps.Keys(s.initialContent)))
		}
		groups = append(groups, fmt.Sprintf("%s=%d", g.name, len(g.inputs)))
		total += len(g.inputs)
	}
	if total < 100 {
		t.Errorf("only %d bad inputs", total)
	}
	slices.Sort(groups)
	if !t.Failed() {
		fmt.Printf("badinput: cases=%d %s ok\n", total, strings.Join(groups, " "))
	}
}

// server is the only node of a cluster, with connections to its services. It has two user
// shards: shard 2 for keys below 0x80, and shard 3 for the others.
type server struct {
	*cluster
	ctx            context.Context
	conn           *grpc.ClientConn
	kv             etcdpb.KVClient
	clusterClient  pb.ClusterClient
	admin          pb.AdminClient
	peer           pb.PeerClient
	clusterID      shard.ClusterID
	initialContent map[string]string
	lastSession    uint64 // the last one that was used for a stream
	lastNode       uint64 // the last ID that was used for a node that does not exist
}

func startServer(t *testing.T) *server {
	t.Helper()
	s := &server{cluster: startCluster(t, 1, 2), ctx: t.Context(), lastNode: 70}
	var err error
	s.conn, err = grpc.NewClient("passthrough:///"+s.Nodes[0].Address, append(api.DialOptions(), grpc.WithTransportCredentials(insecure.NewCredentials()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.conn.Close() })
	s.kv, s.clusterClient, s.admin, s.peer = etcdpb.NewKVClient(s.conn), pb.NewClusterClient(s.conn), pb.NewAdminClient(s.conn), pb.NewPeerClient(s.conn)
	r, err := s.clusterClient.Info(s.ctx, &pb.InfoRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if s.clusterID, err = api.ToClusterID(r.ClusterId); err != nil {
		t.Fatal(err)
	}
	for _, k := range []string{"kept", "a", "\x90"} {
		if _, err := s.kv.Put(s.ctx, &etcdpb.PutRequest{Key: []byte(k), Value: []byte("safe")}); err != nil {
			t.Fatal(err)
		}
	}
	s.initialContent = s.content()
	return s
}

// checkServing returns an error unless both shards return a value within 20 s.
func (s *server) checkServing() error {
	ctx, cancel := context.WithTimeout(s.ctx, 20*time.Second)
	defer cancel()
	for _, k := range []string{"kept", "\x90"} {
		r, err := s.kv.Range(ctx, &etcdpb.RangeRequest{Key: []byte(k)})
		if err != nil || len(r.Kvs) != 1 || string(r.Kvs[0].Value) != "safe" {
			return fmt.Errorf("get %q: %v, %v", k, r, err)
		}
	}
	return nil
}

// content returns the value and revision of every key.
func (s *server) content() map[string]string {
	s.t.Helper()
	all := map[string]string{}
	r, err := s.kv.Range(s.ctx, &etcdpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	if err != nil {
		s.t.Fatal(err)
	}
	for _, kv := range r.Kvs {
		all[string(kv.Key)] = fmt.Sprintf("%s at %d", kv.Value, kv.ModRevision)
	}
	return all
}

// wantInvalid returns an error unless err is an InvalidError that contains words.
func wantInvalid(err error, words ...string) error {
	var invalid *shard.InvalidError
	if !errors.As(api.Error(err), &invalid) || invalid.Field == "" || invalid.Reason == "" {
		return fmt.Errorf("%v (%T), want an InvalidError", err, api.Error(err))
	}
	return wantWords(err, words...)
}

// wantError returns an error unless err is want after its way through gRPC.
func wantError(err, want error) error {
	if !errors.Is(api.Error(err), want) {
		return fmt.Errorf("%v, want %v", err, want)
	}
	return nil
}

// wantErrorType returns an error unless err is an E that contains words.
func wantErrorType[E error](err error, words ...string) error {
	var want E
	if !errors.As(api.Error(err), &want) {
		return fmt.Errorf("%v (%T), want %T", err, api.Error(err), want)
	}
	return wantWords(err, words...)
}

func wantWords(err error, words ...string) error {
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			return fmt.Errorf("the error %q does not contain %q", err, w)
		}
	}
	return nil
}

// errorOf returns the error of a call without its result.
func errorOf[T any](_ T, err error) error { return err }

// TestSecondProcessOfANodeIsRefused starts a second process on the store of a live node, which is
// locked, and one on a copy of it, whose incarnation is in use. Both exit, and the cluster stays
// healthy.
func TestSecondProcessOfANodeIsRefused(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	original := c.Nodes[2]
	original.Kill()
	copied := c.copyStoppedStore(original, "copy")
	original.start()
	c.waitHealthy()
	start := func(store string) output {
		return run(t, "", "start", "--insecure", "--http", "", "--store", store, "--listen", freePorts(t, 1)[0])
	}
	expectFailure(t, start(original.Store), 1, "store3", "another process")
	expectFailure(t, start(copied), 1, "copy")
	c.waitHealthy()
}

func TestEndpointsOfTwoClustersAreRefused(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	a, b := startCluster(t, 1, 1), startCluster(t, 1, 1)
	o := run(t, a.EndpointList()+","+b.EndpointList(), "kv", "put", "k", "v")
	expectFailure(t, o, 1, "cluster")
}
