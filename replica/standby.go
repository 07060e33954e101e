package replica

import (
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

// A standby's shard has rows above its last revision (package machine), and another cluster has newer ones still. So it
// serves only reads at a revision. A change of its role counts as one of the descriptor, as in restore.go.

func (r *Replica) mode() role.Mode { return role.Mode(r.roleMode.Load()) }

// checkRole refuses a command that a standby does not serve. A follower may not know of a promotion yet.
func (r *Replica) checkRole(c *shard.Command) error {
	switch mode := r.mode(); {
	case mode == role.Copying && c.Revision != 0 && !c.Kind.IsWrite() && r.hasFloor():
		return shard.ErrBusy // until all shards know of the gap below it
	case !mode.Replays() || standbyServes(mode, c):
		return nil
	case !r.leadership.Load().Leading:
		return r.notLeader()
	}
	return shard.ErrStandby
}

func (r *Replica) hasFloor() bool {
	state, _ := r.State()
	return state.Role.Floor != 0
}

func standbyServes(mode role.Mode, c *shard.Command) bool {
	switch c.Kind {
	case role.KindAssign, role.KindReplay:
		return true
	case shard.KindGet, shard.KindScan, shard.KindUsage, shard.KindHistory:
		resumesCopy := c.Kind == shard.KindScan && c.PartialCopy && !c.AnyReplica
		return c.Revision != 0 && (mode == role.Following || resumesCopy)
	}
	return !machine.WaitsForRestore(c.Kind)
}

// roleChanged is called after the operation that has changed the role, before its batch is committed.
func (m stateMachine) roleChanged(before role.Role) {
	m.beginDescriptorChange()
	if m.machine.State().Role.Floor != before.Floor {
		m.counts.Close() // it has missed creates and deletes
	}
	if x := m.source.Load(); x != nil {
		x.end(shard.ErrBusy) // the next subscription learns the role
	}
}
