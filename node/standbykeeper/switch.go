package standbykeeper

import (
	"google.golang.org/protobuf/proto"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

// Switch makes a step of a promotion. The error is shard.ErrConflict if another request came first.
func Switch(cluster Cluster, q *pb.SwitchRequest, now int64) (*pb.Record, error) {
	return update(cluster, func(c *change) error {
		if c.hasApplied(q.Id) {
			c.settleLater = q.Step == pb.Step_CANCEL
			return nil
		}
		conditional := q.Step == pb.Step_END_DRAIN || q.Step == pb.Step_UNDO_END_DRAIN || q.Step == pb.Step_DECIDE
		if conditional && q.Sequence != c.Sequence {
			return shard.ErrConflict
		}
		c.Sequence++
		c.LastRequest = q.Id
		switch q.Step {
		case pb.Step_FENCE:
			return c.fence(q.Fence)
		case pb.Step_DEMOTE:
			return c.demote(q, now)
		case pb.Step_LIFT:
			c.lift(q.Fence)
			return nil
		}
		return c.promote(q, now)
	})
}

func (c *change) promote(q *pb.SwitchRequest, now int64) error {
	switch {
	case Mode(c.Record) == role.Copying:
		return refusef("has not completed its initial copy; let `kiloraft standby run` finish it")
	case Mode(c.Record) != role.Following:
		return refusef("is not a standby: it is %s", StateName(c.Record))
	case q.Step == pb.Step_CANCEL:
		c.State, c.Attempt, c.settleLater = pb.State_FOLLOWING, 0, true
	case !IsSettled(c.Record):
		return errUnsettled
	case q.Step == pb.Step_DRAIN && q.Fence == nil && c.Attempt == 0:
		c.State, c.Attempt = pb.State_DRAINING, c.Sequence
	case q.Step == pb.Step_DRAIN && q.Fence.GetAttempt() == c.Attempt && c.Attempt != 0:
		c.State = pb.State_DRAINING
	case q.Step == pb.Step_END_DRAIN && c.Attempt != 0:
		c.State = pb.State_DRAINED
	case q.Step == pb.Step_UNDO_END_DRAIN && c.Attempt != 0:
		c.State = pb.State_DRAINING
	case q.Step == pb.Step_DECIDE && c.State == pb.State_DRAINED:
		c.serve()
		if q.Fence != nil { // the source follows now
			return c.hold(c.Source.GetId(), c.Position.GetRevision(), now)
		}
	case q.Step == pb.Step_ACCEPT_LOSS:
		if q.Revision <= c.Position.GetRevision() || q.Revision > uint64(shard.AdvanceRevisionMax) {
			return refusef("is at revision %d, and cannot jump to %d", c.Position.GetRevision(), q.Revision)
		}
		c.Floor = q.Revision
		c.serve()
	default:
		return shard.ErrConflict
	}
	return nil
}

func (c *change) changeRole() {
	c.RoleNumber += 2 // assignShards needs the number between
	c.AssignOracle, c.AssignShards = true, true
}

func (c *change) serve() {
	c.State, c.Attempt, c.Fence = pb.State_SERVING, 0, nil
	c.Continuity, c.Stopped = nil, ""
	c.discardUnsealed()
	c.changeRole()
}

func (c *change) fence(f *pb.Fence) error {
	switch {
	case f.GetStandby() == "":
		return refusef("takes no fence without a standby")
	case c.Fence != nil && c.Fence.Standby != f.Standby:
		return refusef("is fenced for the standby %s; finish or cancel the promotion there", c.Fence.Standby)
	case c.Fence.GetAttempt() > f.Attempt:
		return shard.ErrConflict
	case c.Fence != nil:
		c.Fence = f
	case c.State != pb.State_SERVING:
		return refusef("is a standby itself")
	case !IsSettled(c.Record):
		return errUnsettled
	default:
		c.State, c.Fence = pb.State_FENCED, f
		c.changeRole()
		c.AssignShards = false
	}
	return nil
}

func (c *change) demote(q *pb.SwitchRequest, now int64) error {
	switch {
	case c.Fence == nil || !proto.Equal(c.Fence, q.Fence):
		return shard.ErrConflict
	case !IsSettled(c.Record):
		return errUnsettled
	case c.Position.GetRevision() != q.Revision:
		return shard.ErrConflict
	case c.State == pb.State_FENCED:
		c.State, c.Source, c.Holds = pb.State_FOLLOWING, &pb.Source{Id: c.Fence.Standby}, nil
		c.Target, c.Continuity = &pb.Checkpoint{Revision: q.Revision, Time: now}, q.Continuity
		c.changeRole()
	}
	return nil
}

// lift removes the fence of an attempt up to f's. It waits for no shard that has not been told of the fence.
func (c *change) lift(f *pb.Fence) {
	if c.Fence == nil || c.Fence.Standby != f.GetStandby() || c.Fence.Attempt > f.GetAttempt() {
		return
	}
	demoted := c.State != pb.State_FENCED
	c.serve()
	c.AssignShards = demoted
}
