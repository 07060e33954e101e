package storage

import (
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// A store cannot see that it is an old image of itself. Other nodes can: they keep a Mark of how far they have
// seen it come, and compare it with the store's Lineage (package raftgroup/transport). Both records are of
// cluster version 3.

// Mark is a point in the life of a store.
type Mark struct {
	Incarnation uint64
	// Nonce is a random number of that incarnation. It tells apart two starts from copies of one store. It is 0
	// if the start is in no lineage.
	Nonce    uint64
	Position uint64 // see positions
}

// Lineage has the last starts of a store, the oldest first, with the positions that they opened it at.
type Lineage []Mark

// lineageStartsMax bounds a lineage. With it a handshake between nodes stays small.
const lineageStartsMax = 64

// Contains reports whether the store may have passed through m, a mark of an earlier incarnation than its present
// one. It returns true for a mark from before the lineage.
func (l Lineage) Contains(m Mark) bool {
	for _, start := range l {
		if start.Incarnation == m.Incarnation && start.Nonce != m.Nonce || start.Incarnation == m.Incarnation+1 && start.Position < m.Position {
			return false
		}
	}
	return true
}

// Nonce returns the nonce of an incarnation; 0 if the lineage does not have it.
func (l Lineage) Nonce(incarnation uint64) uint64 {
	for _, start := range l {
		if start.Incarnation == incarnation {
			return start.Nonce
		}
	}
	return 0
}

// Lineage returns the store's last starts.
func (e *Engine) Lineage() (Lineage, error) {
	l, _, err := readRecord(e.db, lineageKey(), decodeLineage)
	return l, err
}

// StageStart stages the addition of this start to the lineage, unless cluster version 3 is not active yet. It is
// called once, for the batch that raises the incarnation.
func (e *Engine) StageStart(b *Batch, incarnation uint64) error {
	if !e.gate.IsActive(clusterversion.V3) {
		return nil
	}
	l, err := e.Lineage()
	if err != nil {
		return err
	}
	start := Mark{Incarnation: incarnation, Position: e.OpenedPosition()}
	own, err := e.MarkOf(thisStore)
	if err != nil {
		return err
	}
	if own != (Mark{}) && own.Incarnation+1 == incarnation {
		start.Position = own.Position
	}
	if e.cfg.Env != nil {
		start.Nonce = e.cfg.Env.Uint64()
	}
	l = append(l[max(0, len(l)+1-lineageStartsMax):], start)
	b.set(lineageKey(), appendLineage(nil, l))
	return nil
}

// thisStore is the ID of no node. Its mark says where the last incarnation that left a journal has ended.
const thisStore shard.NodeID = 0

// markBeforeReplay stages that mark. A replay raises the position by thousands, also in a process that records no
// start. An old image of the store would then pass the marks of other nodes.
func (b *Batch) markBeforeReplay() error {
	id, _, err := b.engine.Identity()
	b.PutMark(thisStore, Mark{Incarnation: id.Incarnation, Position: b.engine.OpenedPosition()})
	return err
}

// DeleteLineage stages the removal of all starts. No mark of another node contradicts the store afterwards.
func (b *Batch) DeleteLineage() { b.delete(lineageKey()) }

// AppendLineage appends the starts as they are stored and sent.
func AppendLineage(b []byte, l Lineage) []byte {
	b = codec.AppendUvarints(b, uint64(len(l)))
	for _, start := range l {
		b = codec.AppendUvarints(b, start.Incarnation, start.Nonce, start.Position)
	}
	return b
}

// ReadLineage reads what AppendLineage has appended.
func ReadLineage(r *codec.Reader) (l Lineage) {
	n := r.Uvarint()
	if n > lineageStartsMax {
		r.Fail("a lineage of %d starts, the limit is %d", n, lineageStartsMax)
		return nil
	}
	for range n {
		l = append(l, Mark{Incarnation: r.Uvarint(), Nonce: r.Uvarint(), Position: r.Uvarint()})
	}
	return l
}

func appendLineage(b []byte, l Lineage) []byte { return AppendLineage(append(b, recordFormat), l) }

func decodeLineage(b []byte) (Lineage, error) {
	r := codec.NewReader(b)
	r.Format(recordFormat)
	l := ReadLineage(&r)
	return l, r.Done()
}

// MarkOf returns the mark that this store keeps of another node's; the zero Mark if it has none.
func (e *Engine) MarkOf(node shard.NodeID) (Mark, error) {
	m, _, err := readRecord(e.db, markKey(node), decodeMark)
	return m, err
}

// PutMark stages the mark of another node's store. Cluster version 3 must be active.
func (b *Batch) PutMark(node shard.NodeID, m Mark) { b.set(markKey(node), appendMark(nil, m)) }

func appendMark(b []byte, m Mark) []byte {
	return codec.AppendUvarints(append(b, recordFormat), m.Incarnation, m.Nonce, m.Position)
}

func decodeMark(b []byte) (Mark, error) {
	r := newReader(b)
	r.Format(recordFormat)
	m := Mark{Incarnation: r.Uvarint(), Nonce: r.Uvarint(), Position: r.Uvarint()}
	return m, r.Done()
}
