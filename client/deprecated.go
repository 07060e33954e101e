package client

// This file has the names of release f564b88 for what is now in package router.

import (
	"log/slog"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

type (
	// Dialer connects a client with nodes. Values convert to and from router.Dialer by assignment.
	//
	// Deprecated: use router.Dialer.
	Dialer router.Dialer
	// DoOptions change how one command is carried out.
	//
	// Deprecated: use router.Options.
	DoOptions = router.Options
	// GRPCDialer is the Dialer of real connections.
	//
	// Deprecated: use router.GRPCDialer.
	GRPCDialer = router.GRPCDialer
	// Info is what a node says about its cluster.
	//
	// Deprecated: use router.Info.
	Info = router.Info
	// Stats counts what a router did.
	//
	// Deprecated: use router.Stats.
	Stats = router.Stats
	// Stream is one client stream to a node.
	//
	// Deprecated: use router.Stream.
	Stream = router.Stream
	// StreamHandler receives the events of one stream. Its method Greeted is called Accepted now.
	//
	// Deprecated: use router.StreamHandler.
	StreamHandler = router.StreamHandler
)

// NewGRPCDialer returns a dialer of real connections.
//
// Deprecated: use router.NewGRPCDialer.
func NewGRPCDialer(creds credentials.TransportCredentials, options ...grpc.DialOption) *GRPCDialer {
	return router.NewGRPCDialer(creds, options...)
}

// CoreConfig configures a Core. Its fields are those of router.Config.
//
// Deprecated: use router.Config.
type CoreConfig struct {
	Env           env.Env
	Dialer        Dialer
	Endpoints     []string
	Cluster       shard.ClusterID
	Logger        *slog.Logger
	CacheShards   int
	QueueBytesMax int
	QueueOpsMax   int
	MaxRetries    int
	DeniedIsFinal bool
}

// Core is a router with the names of methods that it once had. Pointers to the two convert into each other.
//
// Deprecated: use router.Router.
type Core router.Router

// NewCore returns a core that looks for its cluster. The caller closes it.
//
// Deprecated: use router.New.
func NewCore(c CoreConfig) *Core {
	return (*Core)(router.New(router.Config{
		Env: c.Env, Dialer: c.Dialer, Endpoints: c.Endpoints, Cluster: c.Cluster, Logger: c.Logger, CacheShards: c.CacheShards,
		QueueBytesMax: c.QueueBytesMax, QueueOpsMax: c.QueueOpsMax, MaxRetries: c.MaxRetries, DeniedIsFinal: c.DeniedIsFinal,
	}))
}

// FromCore returns a client that uses a core that the caller owns.
//
// Deprecated: use FromRouter.
func FromCore(core *Core) *Client { return FromRouter(core.router()) }

// Core returns the client's router.
//
// Deprecated: use Router.
func (c *Client) Core() *Core { return (*Core)(c.router) }

func (c *Core) router() *router.Router { return (*router.Router)(c) }

// AddNodes is Router.AddNodeAddresses.
func (c *Core) AddNodes(addresses map[shard.NodeID]string) { c.router().AddNodeAddresses(addresses) }

// Nodes is Router.NodeAddresses.
func (c *Core) Nodes() map[shard.NodeID]string { return c.router().NodeAddresses() }

// Close is Router.Close.
func (c *Core) Close() { c.router().Close() }

// Cluster is Router.Cluster.
func (c *Core) Cluster() shard.ClusterID { return c.router().Cluster() }

// Meta is Router.Meta.
func (c *Core) Meta() (d shard.Descriptor, leader shard.NodeID, ok bool) { return c.router().Meta() }

// Stats is Router.Stats.
func (c *Core) Stats() Stats { return c.router().Stats() }

// Do is Router.Do.
func (c *Core) Do(cmd shard.Command, timeout time.Duration, done func(shard.Result, error)) (cancel func()) {
	return c.router().Do(cmd, timeout, done)
}

// DoWith is Router.DoWith.
func (c *Core) DoWith(cmd shard.Command, options DoOptions, done func(shard.Result, error)) (cancel func()) {
	return c.router().DoWith(cmd, options, done)
}
