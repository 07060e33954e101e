package routertest

// This file has the names of methods in release f564b88.

import (
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// Greeting is the former name of Handshake.
//
// Deprecated: use Handshake.
func (c *Cluster) Greeting(n shard.NodeID) shard.ServerHandshake { return c.Handshake(n) }

// Pass is the former name of Advance.
//
// Deprecated: use Advance.
func (e *Env) Pass(d time.Duration) { e.Advance(d) }

// News is the former name of SendNewestRevision.
//
// Deprecated: use SendNewestRevision.
func (n *Network) News(address string) { n.SendNewestRevision(address) }
