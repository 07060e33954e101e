package replica

import (
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
)

// checkGate refuses a command that belongs to a cluster version which is not active on this node. The
// bytes of a command enter the log as its client encoded them. A follower with an older binary would stop
// at them.
func (s *Store) checkGate(c *shard.Command) error {
	needed := c.ClusterVersion()
	if s.cfg.CommandVersion != nil {
		needed = s.cfg.CommandVersion(*c)
	}
	if s.gate.IsActive(needed) {
		return nil
	}
	if minimum := s.gate.State().Minimum; needed > minimum {
		return c.VersionRefusal(needed, "the cluster is at version "+minimum.Describe())
	}
	return shard.ErrBusy // the finalization is under way
}

// gateFailedKey leaves shard.Result.FailedKey out of a reply, until the version that has it is active.
func (s *Store) gateFailedKey(reply func(shard.Response)) func(shard.Response) {
	if s.gate.IsActive(clusterversion.V15) {
		return reply
	}
	return func(p shard.Response) {
		p.Result.FailedKey = nil
		reply(p)
	}
}

// appendHeader appends the header of an operation that this node proposes. The active version never
// falls, so it is at least the one that checkGate has seen.
func (s *Store) appendHeader(b []byte, h machine.Header) []byte {
	h.ClusterVersion = s.gate.State().Active
	return machine.AppendHeader(b, h)
}
