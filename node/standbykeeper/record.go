package standbykeeper

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

// RecordKey returns the key of the record. It lies among the settings, so nodes read it with them.
func RecordKey() []byte { return append([]byte{shard.SystemKeyspace}, "set/~standby"...) }

func pieceKey(number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(role.PiecePrefix), number)
}

// FirstRole is the role with which a standby is founded.
var FirstRole = role.Role{Number: 1, Mode: role.Copying}

// FirstRecord returns its encoded record.
func FirstRecord() []byte {
	value, _ := proto.Marshal(&pb.Record{State: pb.State_EMPTY, RoleNumber: FirstRole.Number}) // only texts can fail
	return value
}

// Decode decodes the record's value, which is empty if there is none.
func Decode(value []byte) (*pb.Record, error) {
	r := &pb.Record{}
	if err := proto.Unmarshal(value, r); err != nil {
		return nil, fmt.Errorf("the record of the standby: %w: %v", shard.ErrMalformed, err)
	}
	return r, nil
}

// Mode returns the mode that the cluster has once the record is settled.
func Mode(r *pb.Record) role.Mode {
	switch r.State {
	case pb.State_SERVING:
		return role.Serving
	case pb.State_FENCED:
		return role.Fenced
	case pb.State_EMPTY, pb.State_COPYING:
		return role.Copying
	}
	return role.Following
}

// IsSettled reports whether the record leaves no work to the nodes.
func IsSettled(r *pb.Record) bool { return !r.AssignOracle && !r.AssignShards && r.Dropped == r.Sealed }

// Serves reports whether clients may use the cluster.
func Serves(r *pb.Record) bool { return r.State == pb.State_SERVING && IsSettled(r) }

// StateName returns the state as people see it.
func StateName(r *pb.Record) string {
	if r.State == pb.State_SERVING && !IsSettled(r) {
		return "promoting"
	}
	return strings.ToLower(r.State.String())
}

// Lag returns how long ago the source had nothing that a standby lacks. It is unknown during the copy.
func Lag(s *pb.Status) (lag time.Duration, known bool) {
	at := s.Record.GetPosition().GetTime()
	return time.Duration(max(s.Now-at, 0)), at != 0 && Mode(s.Record) == role.Following
}

// Describe returns what people see of a status.
func Describe(s *pb.Status) *kiloraftpb.StandbyStatus {
	r := s.Record
	d := &kiloraftpb.StandbyStatus{State: StateName(r), Position: r.Position.GetRevision(), Stopped: r.Stopped}
	if Mode(r).Replays() {
		d.Source = cmp.Or(r.Source.GetName(), r.Source.GetId())
	}
	if lag, known := Lag(s); known {
		d.LagSeconds = new(lag.Seconds())
	}
	return d
}

// Held returns the oldest revision that a standby of this cluster needs, or 0.
func Held(r *pb.Record, now int64) (oldest shard.Revision) {
	for _, h := range r.Holds {
		if !hasExpired(h, now) {
			oldest = min(cmp.Or(oldest, shard.MaxRevision), shard.Revision(h.Revision))
		}
	}
	return oldest
}

func hasExpired(h *pb.Hold, now int64) bool { return time.Duration(now-h.Time) > holdAgeMax }
