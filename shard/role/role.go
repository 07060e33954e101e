package role

import (
	"bytes"

	"github.com/kiloraft/kiloraft/internal/codec"
)

// Kinds of commands (shard.Kind). Only nodes send them. A second effect changes nothing.
const (
	// KindAssign gives the shard of Key the Assignment in Value. Resume in the result is the end of the shard.
	KindAssign = 60
	// KindAssignOracle gives it to the oracle. Key is in the system keyspace. The result is shard.Revisions.
	KindAssignOracle = 61
	// KindReplay writes those of the rows in Value that lie in the shard of Key, which is the first row's. They are
	// encoded as shard.RestoreRows, in order of key and revision. Version 0 is a delete. Resume is as for KindAssign.
	// If Expect has a Deposit, the command is about that instead.
	KindReplay = 62
	// KindWriteIf makes the writes in Value (AppendWrite) if the system key Key has the value Expect, or none if that
	// is empty. Found in the result says whether it did.
	KindWriteIf = 63
)

// Mode is what a cluster does. Its numbers are stored.
type Mode byte

const (
	Serving   Mode = iota
	Fenced         // serves reads and watches, but allocates no revision and keeps no lease alive
	Following      // replays another cluster's writes, and serves reads at a revision
	Copying        // like Following, but has no whole state yet, or is about to raise its floor
)

// Replays reports whether shards take their writes from another cluster.
func (m Mode) Replays() bool { return m >= Following }

// Role is a mode with its place in the cluster's life. It is zero in a cluster that has always served.
type Role struct {
	Number uint64 // rises with each change, so a late command never brings an old role back
	Mode   Mode
	Floor  uint64 // the history lacks events up to this revision
}

// Append appends the role's encoding.
func (r Role) Append(b []byte) []byte {
	return codec.AppendUvarints(append(b, byte(r.Mode)), r.Number, r.Floor)
}

// Read reads what Append appended for a role that is not zero.
func Read(reader *codec.Reader) Role {
	r := Role{Mode: Mode(reader.Byte()), Number: reader.Uvarint(), Floor: reader.Uvarint()}
	if r.Mode > Copying || r.Number == 0 {
		reader.Fail("role %d with mode %d", r.Number, r.Mode)
	}
	return r
}

// Assignment is a role, and a revision up to which all shards have all writes. It is not below the floor.
type Assignment struct {
	Role
	Revision uint64
}

// revisionEnd is above shard.AdvanceRevisionMax.
const revisionEnd = 1 << 62

// Encode returns the Value of a command.
func (a Assignment) Encode() []byte { return codec.AppendUvarints(a.Append(nil), a.Revision) }

// DecodeAssignment decodes what Encode returned.
func DecodeAssignment(b []byte) (Assignment, error) {
	r := codec.NewReader(b)
	a := Assignment{Role: Read(&r), Revision: r.Uvarint()}
	if a.Floor > a.Revision || a.Revision >= revisionEnd {
		r.Fail("floor %d and revision %d", a.Floor, a.Revision)
	}
	return a, r.Done()
}

// AppendWrite appends one write of KindWriteIf. An empty value deletes the key.
func AppendWrite(writes, key, value []byte) []byte {
	return codec.AppendBytes(codec.AppendBytes(writes, key), value)
}

// PiecePrefix begins the system key of a stored piece.
const PiecePrefix = "\x01standby/"

// StoresPiece reports whether the writes of KindWriteIf begin with a new piece.
func StoresPiece(writes []byte) bool {
	r := codec.NewReader(writes)
	return bytes.HasPrefix(r.Bytes(), []byte(PiecePrefix)) && len(r.Bytes()) > 0
}
