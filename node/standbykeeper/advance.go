package standbykeeper

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/replica/lessor"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

const (
	// PieceBytes is the size at which a piece ends. Its last row may exceed that.
	PieceBytes    = 1 << 20
	pieceBytesMax = 2*PieceBytes + shard.ValueBytesMax
	// unsealedMax bounds the pieces of one revision, or of one difference.
	unsealedMax = 2048

	stoppedRunesMax = 1000
	// pinsBytesMax leaves room for a full set of pins that all change at once.
	pinsBytesMax = 512 << 10

	holdsMax = 16
	// holdAgeMax is when the hold of a silent standby gives way. backup.hold bounds what it keeps until then.
	holdAgeMax = 24 * time.Hour
)

// change is the next record, and what is written with it.
type change struct {
	*pb.Record
	writes      []byte
	deposits    []shard.Command // precede the record
	settleLater bool            // a shard that is down must not keep the source fenced
}

// hasApplied reports whether a request is the last one again. A caller repeats it if the answer is late.
func (c *change) hasApplied(request uint64) bool { return request != 0 && request == c.LastRequest }

func refusef(format string, args ...any) error {
	return &shard.InvalidError{Field: "the cluster", Reason: fmt.Sprintf(format, args...)}
}

// Advance makes a change of the process that follows. The error is shard.ErrConflict if another request came first.
// Only a piece needs staging.
func Advance(cluster Cluster, q *pb.AdvanceRequest, staging Staging, now int64) (*pb.Record, error) {
	if h := q.GetHold(); h != nil {
		return update(cluster, func(c *change) error { return c.hold(h.Standby, h.Revision, now) })
	}
	piece, err := staging.withoutPinnedBookmarks(cluster, q.GetPiece())
	if err != nil {
		return nil, err
	}
	return update(cluster, func(c *change) error {
		switch {
		case c.hasApplied(q.Id):
			return nil
		case q.Sequence != c.Sequence:
			return shard.ErrConflict
		case !Mode(c.Record).Replays() || c.State == pb.State_DRAINED:
			return refusef("is not following a source: it is %s", StateName(c.Record))
		case !IsSettled(c.Record):
			return errUnsettled
		}
		c.Sequence++
		c.LastRequest, c.Continuity = q.Id, cmp.Or(q.Continuity, c.Continuity)
		switch {
		case q.GetAttach() != nil:
			return c.attach(q.GetAttach())
		case q.Stopped != "":
			c.Stopped = fmt.Sprintf("%.*s", stoppedRunesMax, q.Stopped)
			return nil
		case c.Source.GetName() == "":
			return refusef("has no source yet")
		case q.GetPins() != nil:
			return c.notePins(q.GetPins())
		case piece != nil:
			return c.stage(piece, staging)
		}
		return c.writeLeases(q.GetLeases().GetLeases())
	})
}

// NoteUsers records the source's revision of the users that a standby has just got. Like a hold, it ends no session.
func NoteUsers(cluster Cluster, revision uint64) (*pb.Record, error) {
	return update(cluster, func(c *change) error {
		if c.Source == nil || !Mode(c.Record).Replays() {
			return shard.ErrConflict
		}
		c.Source.UsersRevision, c.settleLater = revision, true
		return nil
	})
}

func (c *change) attach(source *pb.Source) error {
	switch {
	case c.Source != nil && c.Source.Id != source.Id:
		return refusef("is following %s, not %s; to follow a different source, create a new standby",
			c.Source.Id, source.Id)
	case c.Source.GetName() == "":
		c.Source = source
	}
	c.Source.Name, c.Stopped = source.Name, ""
	c.Fence = nil // its standby serves, so it must never be lifted
	if c.State == pb.State_EMPTY {
		c.State = pb.State_COPYING
	}
	c.Copied = nil
	c.discardUnsealed()
	return nil
}

func (c *change) notePins(copied *pb.Pins) error {
	if size := proto.Size(copied); size > pinsBytesMax {
		return refusef("records up to %d bytes of pins, not %d", pinsBytesMax, size)
	}
	c.Pins = copied
	return nil
}

func (c *change) discardUnsealed() {
	for ; c.Staged > c.Sealed; c.Staged-- {
		c.writes = role.AppendWrite(c.writes, pieceKey(c.Staged-1), nil)
	}
}

func (c *change) stage(p *pb.Piece, staging Staging) error {
	if err := c.checkPiece(p); err != nil {
		return err
	}
	if len(p.Rows) > 0 {
		var stored storedPiece
		stored, c.deposits = staging.divide(p.Rows, shard.Revision(c.Position.GetRevision()))
		c.writes = role.AppendWrite(c.writes, pieceKey(c.Staged), stored.encode())
		c.Staged++
	}
	if p.Seal == nil {
		return nil
	}
	c.Sealed, c.Target = c.Staged, p.Seal
	if c.State == pb.State_COPYING {
		c.Copied = cmp.Or(p.Copied, c.Copied)
	}
	switch {
	case p.EndsDifference:
		if c.State == pb.State_COPYING {
			c.State, c.Copied = pb.State_FOLLOWING, nil
		}
		if p.Seal.Revision > uint64(shard.InitialRevision) {
			c.Floor = p.Seal.Revision
		}
		c.changeRole()
	case p.Seal.Revision > c.Position.GetRevision():
		c.AssignOracle = true
	default:
		c.Position = p.Seal
	}
	return nil
}

// checkPiece refuses what a shard would refuse or skip. A sealed piece cannot be taken back.
func (c *change) checkPiece(p *pb.Piece) error {
	after, upTo := shard.Revision(c.Position.GetRevision()), shard.AdvanceRevisionMax
	if p.Seal != nil {
		upTo = shard.Revision(p.Seal.Revision)
	}
	switch {
	case len(p.Rows) > pieceBytesMax || upTo < after || upTo > shard.AdvanceRevisionMax:
		return refusef("is at revision %d, and takes no piece of %d bytes up to %d", after, len(p.Rows), upTo)
	case c.Staged-c.Sealed >= unsealedMax:
		return refusef("cannot apply more than %d MiB from its source at once, and remains at revision %d; "+
			"create a new standby", unsealedMax*PieceBytes>>20, after)
	case len(p.Rows) == 0:
		return nil
	}
	rows := shard.RestoreRows(p.Rows)
	for row := range rows.All() {
		if row.Revision > upTo || (row.Revision <= after && c.State != pb.State_COPYING) {
			return refusef("takes revisions above %d and up to %d, not %d", after, upTo, row.Revision)
		}
	}
	return (&shard.Command{Kind: role.KindReplay, Key: rows.FirstKey(), Value: rows}).Check()
}

func (c *change) writeLeases(leases []*pb.Lease) error {
	if len(leases) > shard.LeaseIDsMax {
		return refusef("takes %d leases at once, not %d", shard.LeaseIDsMax, len(leases))
	}
	for _, l := range leases {
		ttl := cmp.Or(time.Duration(l.TtlNanos), shard.LeaseTTLMin)
		put, err := lessor.Grant{ID: shard.LeaseID(l.Id), TTL: ttl, Owner: l.Owner, Ending: l.Ending}.Import()
		if err != nil {
			return err
		}
		if l.TtlNanos == 0 {
			put.Value = nil
		}
		c.writes = role.AppendWrite(c.writes, put.Key, put.Value)
	}
	return nil
}

func (c *change) hold(standby string, revision uint64, now int64) error {
	c.Holds = slices.DeleteFunc(c.Holds, func(h *pb.Hold) bool {
		return h.Standby == standby || hasExpired(h, now)
	})
	if len(c.Holds) == holdsMax {
		return refusef("has had %d standbys within a day, which is the limit", holdsMax)
	}
	if revision != 0 && !Mode(c.Record).Replays() {
		c.Holds = append(c.Holds, &pb.Hold{Standby: standby, Revision: revision, Time: now})
	}
	return nil
}
