package standbykeeper

import (
	"slices"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// storedPiece is what the meta shard has of a piece.
type storedPiece struct {
	rows     shard.RestoreRows // that are not pinned
	deposits [][]byte          // the full keys of those that have the other rows
	revision shard.Revision    // of the deposits
}

// withDeposits begins a piece that has deposits. Rows cannot begin with it, because no key is empty.
const withDeposits = 0

func (p storedPiece) encode() []byte {
	if len(p.deposits) == 0 {
		return p.rows
	}
	b := codec.AppendUvarints([]byte{withDeposits}, uint64(p.revision), uint64(len(p.deposits)))
	for _, key := range p.deposits {
		b = codec.AppendBytes(b, key)
	}
	return append(b, p.rows...)
}

func decodePiece(value []byte) (storedPiece, error) {
	if len(value) == 0 || value[0] != withDeposits {
		return storedPiece{rows: value}, nil
	}
	r := codec.NewReader(value[1:])
	p := storedPiece{revision: shard.Revision(r.Uvarint())}
	for count := r.Uvarint(); count > 0 && r.Err() == nil; count-- {
		p.deposits = append(p.deposits, r.Bytes())
	}
	p.rows = r.Rest()
	return p, r.Err()
}

// loadedPiece is a sealed piece with the rows of its deposits.
type loadedPiece struct {
	storedPiece
	number uint64
	// groups has the rows of each deposit, and last those that are not pinned.
	groups [][]shard.Row
	// partial: the rows of a deposit are gone. They have been replayed, unless a recovery has lost them.
	partial bool
}

// load returns a sealed piece, or errChanged if it has been dropped.
func (k *keeper) load(number uint64) (*loadedPiece, error) {
	if k.loaded != nil && k.loaded.number == number {
		return k.loaded, nil
	}
	res, err := k.do(shard.Command{Kind: shard.KindGet, Key: pieceKey(number)})
	if err != nil {
		return nil, err
	}
	if !res.Found {
		return nil, errChanged
	}
	stored, err := decodePiece(res.Value)
	if err != nil {
		return nil, err
	}
	deposited, err := k.readDeposits(stored)
	if err != nil {
		return nil, err
	}
	p := &loadedPiece{storedPiece: stored, number: number}
	p.partial = slices.ContainsFunc(deposited, func(rows shard.RestoreRows) bool { return len(rows) == 0 })
	for _, rows := range append(deposited, stored.rows) {
		p.groups = append(p.groups, slices.Collect(rows.All()))
	}
	k.loaded = p
	return p, nil
}
