package transporttest

import (
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/raftgroup/transport"
)

// The types of the network in memory.
type (
	Delivery      = transport.Delivery
	Memory        = transport.Memory
	Network       = transport.Network
	NetworkConfig = transport.NetworkConfig
	Outcome       = transport.Outcome
)

// NewNetwork is transport.NewNetwork.
func NewNetwork(e env.Env, cfg NetworkConfig) *Network { return transport.NewNetwork(e, cfg) }
