package machine

import (
	"encoding/binary"
	"errors"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// The first byte of a logged operation is its format.
const (
	operationFormat          = 4 // of cluster version 1
	versionedOperationFormat = 5 // the cluster version, then as format 4
)

// HeaderBytesMax is the largest size of an encoded Header.
const HeaderBytesMax = 2 + binary.MaxVarintLen32 + 4*binary.MaxVarintLen64

// ErrStaleRevision refuses a write whose revision is not larger than the last one applied.
// Otherwise a write could appear below a revision at which a client has read already. The
// leader allocates a new revision and proposes again.
var ErrStaleRevision = errors.New("the revision is not larger than the last one applied")

// Header precedes the command in a logged operation. The leader writes it.
type Header struct {
	// ClusterVersion is the version that was active on the leader; 0 stands for version 1. Whatever is
	// applied differently in a later version depends on this, and never on the node's gate: replicas learn
	// of a new version at different positions of the log. It may fall along a log.
	ClusterVersion clusterversion.Version

	Revision     shard.Revision // 0 for unversioned keys
	EpochVersion uint64         // of the epoch in which the leader accepted the command

	// HasPrevious says that the leader has read the key of a put or delete, so that no replica needs to.
	// Previous is of the value that the command replaces, without its lease, or zero if there is none.
	// No leader sets it for a batch; converted.go says who does.
	HasPrevious bool
	Previous    shard.KeyMeta

	// These say that a put in a list names a lease that is not alive, in whichever shard of a transaction.
	// The command is refused if that list is chosen. A single put counts as Then.
	DeadLeaseInThen, DeadLeaseInElse bool
}

const (
	headerPrevious = 1 << iota
	headerDeadLeaseInThen
	headerDeadLeaseInElse
	headerFlagsKnown = 1<<iota - 1
)

// deadLease reports whether the list that the compares have chosen names a lease that is not alive.
func (h *Header) deadLease(held bool) bool {
	return held && h.DeadLeaseInThen || !held && h.DeadLeaseInElse
}

// AppendHeader appends the encoding of h to b. The bytes of the command follow it, as the
// client encoded them.
func AppendHeader(b []byte, h Header) []byte {
	if h.ClusterVersion >= clusterversion.V2 {
		b = codec.AppendUvarints(append(b, versionedOperationFormat), uint64(h.ClusterVersion))
	} else {
		b = append(b, operationFormat)
	}
	b = codec.AppendUvarints(b, uint64(h.Revision), h.EpochVersion)
	var flags byte
	if h.DeadLeaseInThen {
		flags |= headerDeadLeaseInThen
	}
	if h.DeadLeaseInElse {
		flags |= headerDeadLeaseInElse
	}
	if !h.HasPrevious {
		return append(b, flags)
	}
	return codec.AppendUvarints(append(b, flags|headerPrevious), h.Previous.Version, uint64(h.Previous.CreateRevision))
}

// readHeader reads what AppendHeader appended.
func readHeader(r *codec.Reader) Header {
	var h Header
	switch format := r.Byte(); format {
	case operationFormat:
	case versionedOperationFormat:
		// An operation of an unknown version would be applied differently than on other replicas.
		h.ClusterVersion = clusterversion.FromNumber(r.Uvarint())
		if _, known := clusterversion.Lookup(h.ClusterVersion); !known || h.ClusterVersion < clusterversion.V2 {
			r.Fail("an operation of format %d with cluster version %d", format, h.ClusterVersion)
		}
	default:
		r.Fail("an operation of format %d", format)
	}
	h.Revision, h.EpochVersion = shard.Revision(r.Uvarint()), r.Uvarint()
	flags := r.Byte()
	h.DeadLeaseInThen, h.DeadLeaseInElse = flags&headerDeadLeaseInThen != 0, flags&headerDeadLeaseInElse != 0
	if h.HasPrevious = flags&headerPrevious != 0; h.HasPrevious {
		h.Previous.Version, h.Previous.CreateRevision = r.Uvarint(), shard.Revision(r.Uvarint())
	}
	if flags&^headerFlagsKnown != 0 {
		r.Fail("an operation with flags %#x", flags)
	}
	if revision := max(h.Revision, h.Previous.CreateRevision); revision > shard.MaxRevision {
		r.Fail("an operation with revision %d", revision)
	}
	return h
}

// KindOf returns the kind of a logged operation's command, and decodes no more of it.
func KindOf(op []byte) shard.Kind {
	r := codec.NewReader(op)
	readHeader(&r)
	return shard.Kind(r.Byte())
}

// commandOf returns the encoded command of a logged operation. It is empty if the header is malformed.
func commandOf(op []byte) []byte {
	r := codec.NewReader(op)
	readHeader(&r)
	if r.Err() != nil {
		return nil
	}
	return r.Rest()
}

// DecodeOperation decodes a logged operation into h and c. c's slices alias op. Errors wrap
// shard.ErrMalformed.
func DecodeOperation(op []byte, h *Header, c *shard.Command) error {
	r := codec.NewReader(op)
	if *h = readHeader(&r); r.Err() != nil {
		return r.Err()
	}
	return shard.DecodeCommand(r.Rest(), c)
}
