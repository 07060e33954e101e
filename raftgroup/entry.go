package raftgroup

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/storage/entrycompression"
)

// A normal entry's data is a format byte and then operations, each preceded by its length. An
// entry without data is the first one of a new leader. The data may be compressed as a whole
// (package entrycompression).
const entryFormat = 1

func operationBytes(p *Proposal) int {
	n := len(p.Header) + len(p.Body)
	return codec.UvarintLen(uint64(n)) + n
}

func appendOperation(b []byte, p *Proposal) []byte {
	b = codec.AppendUvarints(b, uint64(len(p.Header)+len(p.Body)))
	b = append(b, p.Header...)
	return append(b, p.Body...)
}

// compressEntry returns the data of an entry in the form in which it is proposed. Urgent entries are never compressed.
// So a follower knows that a compressed one may wait (apply.go), and decodes it only once.
func (g *Group) compressEntry(c *entrycompression.Compressor, data []byte) []byte {
	compressed, ok := c.Compress(data)
	if !ok || !g.operationsMayWait(data) {
		return data
	}
	return compressed
}

// entryReader reads the operations of an entry.
type entryReader struct{ r codec.Reader }

func openEntry(data []byte) (entryReader, error) {
	if entrycompression.IsCompressed(data) {
		var err error
		if data, err = entrycompression.Decompress(data); err != nil {
			return entryReader{}, fmt.Errorf("%w: compressed entry: %w", shard.ErrMalformed, err)
		}
	}
	r := codec.NewReader(data)
	r.Format(entryFormat)
	return entryReader{r}, r.Err()
}

func (o *entryReader) more() bool { return o.r.Len() > 0 }

// next returns the next operation, which aliases the entry.
func (o *entryReader) next() ([]byte, error) {
	op := o.r.Bytes()
	return op, o.r.Err()
}

// walkBytes bounds what WalkLog reads at once. A single larger entry is read all the same.
const walkBytes = 1 << 20

// WalkLog reads each entry whose index is above after, in order. It calls operation for each
// operation, and membership for each membership change in the form that
// shard.DecodeMembershipChange reads. The bytes alias the entry.
//
// The log must be that of a replica that no group runs. WalkLog ends with the first error, also
// with one that operation or membership returns. Its own errors wrap shard.ErrMalformed, or are
// the engine's.
func WalkLog(l *storage.Log, after uint64, operation, membership func(index uint64, b []byte) error) error {
	last, err := l.LastIndex()
	if err != nil {
		return err
	}
	for after < last {
		entries, err := l.Entries(after+1, last+1, walkBytes)
		if err != nil {
			return err
		}
		for i := range entries {
			e := entries[i]
			if err := walkEntry(e, operation, membership); err != nil {
				return fmt.Errorf("entry %d of term %d: %w", e.GetIndex(), e.GetTerm(), err)
			}
			after = e.GetIndex()
		}
	}
	return nil
}

func walkEntry(e *raftpb.Entry, operation, membership func(index uint64, b []byte) error) error {
	switch {
	case e.GetType() == raftpb.EntryConfChangeV2:
		_, change, err := openMembership(e.Data)
		if err != nil {
			return err
		}
		return membership(e.GetIndex(), change)
	case e.GetType() != raftpb.EntryNormal:
		return fmt.Errorf("%w: entry of type %v", shard.ErrMalformed, e.GetType())
	case len(e.Data) == 0:
		return nil
	}
	ops, err := openEntry(e.Data)
	for err == nil && ops.more() {
		var op []byte
		if op, err = ops.next(); err == nil {
			err = operation(e.GetIndex(), op)
		}
	}
	return err
}

// openMembership decodes the entry of a membership change. change is the encoded
// shard.MembershipChange.
func openMembership(data []byte) (cc *raftpb.ConfChangeV2, change []byte, err error) {
	cc = &raftpb.ConfChangeV2{}
	if err := proto.Unmarshal(data, cc); err != nil {
		return nil, nil, fmt.Errorf("%w: conf change: %w", shard.ErrMalformed, err)
	}
	return cc, cc.Context, nil
}
