package clustertest

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/client/login"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// waitMax bounds each wait. It is for a machine that is overloaded.
const waitMax = 90 * time.Second

// Config describes a new cluster.
type Config struct {
	Nodes   int                    // 0: 1
	Shards  int                    // user shards; 0: 1
	Version clusterversion.Version // 0: the newest
	Change  func(*server.Config)   // is called once for each node; may be nil
	Standby bool
}

// Cluster is a cluster whose nodes are counted from 0. Its methods fail the test, so they belong on its goroutine.
type Cluster struct {
	Endpoints []string        // of the nodes, in ascending order
	Configs   []server.Config // of their next start

	t     testing.TB
	stops []func() // nil: the node does not run
}

// New returns nodes with empty stores that are not started.
func New(t testing.TB, cfg Config) *Cluster {
	t.Helper()
	c := &Cluster{t: t, stops: make([]func(), cmp.Or(cfg.Nodes, 1))}
	for range c.stops {
		c.Endpoints = append(c.Endpoints, porttest.Reserve(t))
	}
	slices.Sort(c.Endpoints)
	for i, address := range c.Endpoints {
		node := server.Config{Store: t.TempDir(), Listen: address, Join: c.Endpoints[:min(i, 1)], Insecure: true, MemoryBytes: 32 << 20, Logger: slog.New(slog.DiscardHandler)}
		if cfg.Change != nil {
			cfg.Change(&node)
		}
		c.Configs = append(c.Configs, node)
	}
	t.Cleanup(c.Stop)
	return c
}

// Start founds a cluster, and returns when all nodes have joined it and it is healthy.
func Start(t testing.TB, cfg Config) *Cluster {
	t.Helper()
	c := New(t, cfg)
	for i := range c.stops {
		c.StartNode(i)
	}
	conn, shards := c.dial(c.Endpoints[:1], nil), cmp.Or(cfg.Shards, 1)
	Eventually(t, "the cluster is founded", func() error {
		q := &pb.InitRequest{Shards: uint32(shards), ClusterVersion: uint32(cfg.Version), Standby: cfg.Standby}
		_, err := pb.NewAdminClient(conn).Init(t.Context(), q)
		return err
	})
	Eventually(t, "the cluster is healthy", func() error {
		s, err := pb.NewClusterClient(conn).Status(t.Context(), &pb.StatusRequest{})
		if err == nil && (!s.Healthy || int(s.NodesLive) < len(c.stops) || s.InitialShards > 0 || s.UnderReplicated > 0) {
			return errors.New(s.String())
		}
		return err
	})
	return c
}

// StartNode starts a node that is stopped, and returns at once.
func (c *Cluster) StartNode(i int) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	c.stops[i] = func() { cancel(); <-ended }
	go func() {
		defer close(ended)
		if err := server.Run(ctx, c.Configs[i]); err != nil && ctx.Err() == nil {
			c.t.Errorf("node %d: %v", i, err)
		}
	}()
}

// StopNode stops a node as SIGTERM does, and waits for that.
func (c *Cluster) StopNode(i int) {
	if stop := c.stops[i]; stop != nil {
		c.stops[i] = nil
		stop()
	}
}

// Stop stops all nodes at the same time.
func (c *Cluster) Stop() {
	stopped := make(chan struct{})
	for i := range c.stops {
		go func() { c.StopNode(i); stopped <- struct{}{} }()
	}
	for range c.stops {
		<-stopped
	}
}

// Client returns a new client without a user.
func (c *Cluster) Client() *client.Client { return c.ClientAs("", "") }

// ClientAs returns a new client that logs in.
func (c *Cluster) ClientAs(user, password string) *client.Client {
	c.t.Helper()
	opened, err := client.Open(c.t.Context(), client.Options{Endpoints: c.Endpoints, User: user, Password: password, DialTimeout: waitMax, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = opened.Close() })
	return opened
}

// Conn returns a connection for unary calls without a user. As in the command line, a call goes to the first node that is
// available, and its errors are those of api.Error.
func (c *Cluster) Conn(options ...grpc.DialOption) grpc.ClientConnInterface {
	return c.dial(c.Endpoints, nil, options...)
}

// ConnAs is Conn for a user.
func (c *Cluster) ConnAs(user, password string) grpc.ClientConnInterface {
	return c.dial(c.Endpoints, login.New(user, password))
}

func (c *Cluster) dial(addresses []string, user *login.Login, more ...grpc.DialOption) (all anyNode) {
	options := append(slices.Concat(api.DialOptions(), user.DialOptions(), more), grpc.WithTransportCredentials(insecure.NewCredentials()))
	for _, address := range addresses {
		conn, err := grpc.NewClient("passthrough:///"+address, options...)
		if err != nil {
			c.t.Fatal(err)
		}
		c.t.Cleanup(func() { _ = conn.Close() })
		all = append(all, conn)
	}
	return all
}

type anyNode []*grpc.ClientConn

func (a anyNode) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) (err error) {
	for _, conn := range a {
		if err = conn.Invoke(ctx, method, request, response, options...); status.Code(err) != codes.Unavailable {
			break
		}
	}
	return api.Error(err)
}

func (anyNode) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errors.ErrUnsupported
}

// Eventually is waittest.Eventually.
var Eventually = waittest.Eventually
