package standbykeeper

// A shard cannot take a row back, so rows are staged until their revision is whole and recorded. Most wait in the meta
// shard. No pin covers that shard, so the rows of a prefix that is pinned to a locality wait in a deposit instead: a
// hidden version (package machine) whose key begins with that prefix, and which therefore has the prefix's replicas.
//
//	1  write one deposit for each pin that the piece touches
//	2  store the other rows and the deposits' keys in the meta shard, with the record. Only now does the piece exist
//	3  once it is sealed, replay it with the rows of its deposits
//	4  empty the deposits, and drop the piece
//
// Invariants:
//
//   - A row that the standby pins to a locality enters only the logs of its pin's shards. Its key does not enter the
//     record as a witness or a cursor.
//   - A piece names only deposits that are durable. Their keys are random, so no other request replaces them.
//   - A deposit outlasts the replay of its piece. Its revision is above the position at step 2, and no shard's last
//     revision or GC threshold passes that position before all sealed pieces are replayed.
//
// A failure after step 1, or a piece that is discarded, leaves deposits that nothing names. They are never read, and
// garbage collection removes them with the history of their revision.

import (
	"bytes"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

// Staging says where the rows of one request wait.
type Staging struct {
	// Pins are the standby's, read after the request has arrived. They must be nil below cluster version 16.
	Pins *pins.Set
	// Nonce is random. It ends the keys of the deposits.
	Nonce [16]byte
}

// pinOf returns the pin of a full key if a locality binds that key, and otherwise nil.
func (s Staging) pinOf(key []byte) *pins.Pin {
	i, _ := s.Pins.Locate(shard.Span{Start: key, End: key})
	if i == pins.None || s.Pins.Binding(s.Pins.All()[i]) == nil {
		return nil
	}
	return s.Pins.All()[i]
}

// DepositPrefix returns the prefix of the deposits of a pin in a set. It is one byte longer than the pin's, and no
// longer prefix takes its keys elsewhere. The set has at most 255 other pins, so one of the 256 bytes is free.
func DepositPrefix(set *pins.Set, pin *pins.Pin) []byte {
	var taken [256]bool
	for _, other := range set.All() {
		if rest, within := strings.CutPrefix(other.Prefix, pin.Prefix); within && rest != "" {
			taken[rest[0]] = true
		}
	}
	return append([]byte(pin.Prefix), byte(slices.Index(taken[:], false)))
}

// divide returns what the meta shard stores of some rows, and the commands that deposit the others.
func (s Staging) divide(rows shard.RestoreRows, position shard.Revision) (p storedPiece, deposits []shard.Command) {
	if s.Pins == nil {
		return storedPiece{rows: rows}, nil
	}
	var touched []*pins.Pin
	byPin := map[*pins.Pin]shard.RestoreRows{}
	for row := range rows.All() {
		pin := s.pinOf(row.Key)
		if pin != nil && byPin[pin] == nil {
			touched = append(touched, pin)
		}
		byPin[pin] = byPin[pin].Append(row.Key[1:], row.Value, row.Revision, row.KeyMeta)
	}
	p = storedPiece{rows: byPin[nil], revision: max(position, shard.InitialRevision) + 1}
	for _, pin := range touched {
		key := shard.UserKey(append(DepositPrefix(s.Pins, pin), s.Nonce[:]...))
		p.deposits, deposits = append(p.deposits, key), append(deposits, p.writeDeposit(key, byPin[pin]))
	}
	return p, deposits
}

func (p storedPiece) writeDeposit(key []byte, rows shard.RestoreRows) shard.Command {
	deposit := role.Deposit{Revision: uint64(p.revision)}
	return shard.Command{Kind: role.KindReplay, Key: key, Expect: deposit.Encode(), Value: rows}
}

// readDeposits returns the rows of each deposit of a piece.
func (k *keeper) readDeposits(p storedPiece) (all []shard.RestoreRows, err error) {
	if len(p.deposits) == 0 {
		return nil, nil
	}
	if slices.EqualFunc(k.deposited, p.deposits, func(c shard.Command, key []byte) bool {
		return bytes.Equal(c.Key, key)
	}) {
		for _, c := range k.deposited {
			all = append(all, c.Value)
		}
		return all, nil
	}
	reads := make([]shard.Command, len(p.deposits))
	for i, key := range p.deposits {
		read := role.Deposit{Revision: uint64(p.revision), Read: true}
		reads[i] = shard.Command{Kind: role.KindReplay, Key: key, Expect: read.Encode()}
	}
	results, err := k.cluster.Do(reads...)
	for _, res := range results {
		all = append(all, res.Value)
	}
	return all, err
}

// emptyDeposits frees the space at once. Garbage collection would wait for the end of the first copy.
func (k *keeper) emptyDeposits(p storedPiece) error {
	if len(p.deposits) == 0 {
		return nil
	}
	commands := make([]shard.Command, len(p.deposits))
	for i, key := range p.deposits {
		commands[i] = p.writeDeposit(key, nil)
	}
	_, err := k.cluster.Do(commands...)
	return err
}

// withoutPinnedBookmarks replaces the pinned keys that a piece would leave in the record. The piece may be nil.
//
// A witness becomes its pin's prefix, because any key can be compared. A cursor goes back to the start of its shard,
// which the meta shard has anyway, and a copy that resumes there compares some keys again.
func (s Staging) withoutPinnedBookmarks(cluster Cluster, p *pb.Piece) (*pb.Piece, error) {
	if p == nil || s.Pins == nil {
		return p, nil
	}
	p = &pb.Piece{Rows: p.Rows, Seal: proto.CloneOf(p.Seal), EndsDifference: p.EndsDifference,
		Copied: proto.CloneOf(p.Copied)}
	if pin := s.pinOf(shard.UserKey(p.Seal.GetWitness())); pin != nil {
		p.Seal.Witness = []byte(pin.Prefix)
	}
	if pin := s.pinOf(shard.UserKey(p.Copied.GetWitness())); pin != nil {
		p.Copied.Witness = []byte(pin.Prefix)
	}
	if pin := s.pinOf(p.Copied.GetCursor()); pin != nil {
		spans, err := cluster.Locate([]shard.KeyRange{{Start: p.Copied.Cursor}})
		if err != nil {
			return nil, err
		}
		p.Copied.Cursor = shard.MaxKey(spans[0].Start, pin.Span().Start)
	}
	return p, nil
}
