package shard

import (
	"bytes"
	"fmt"

	"github.com/kiloraft/kiloraft/internal/words"
)

// Split splits a shard that has exactly the given epoch. The parent keeps the keys below Key,
// and the child gets the rest.
type Split struct {
	Shard ID
	Epoch Epoch
	Key   []byte // full key, at which the child starts
	Child ID     // an ID that no shard ever had
	// Mergeable is that of the child.
	Mergeable bool
}

// Apply returns the descriptors of parent and child after the split. The child has the same
// replicas, with the same IDs. Apply returns a WrongShardError if d has another epoch, a
// NotReadyError if d is joint or merges, and an InvalidError if the split does not fit d otherwise. It is
// deterministic: the leader calls it before it proposes the split, and every replica when it
// applies it. The results share memory with s and d.
func (s *Split) Apply(d *Descriptor) (parent, child Descriptor, err error) {
	if s.Shard != d.ID || s.Epoch != d.Epoch {
		return parent, child, &WrongShardError{Shard: s.Shard, Descriptors: []Descriptor{*d}}
	}
	if err := d.CheckSplit(s.Key); err != nil {
		return parent, child, err
	}
	if s.Child == 0 || s.Child == d.ID || s.Child == MetaID {
		return parent, child, &InvalidError{Field: "split", Reason: fmt.Sprintf("gives the child the ID %d", s.Child)}
	}
	parent, child = *d, *d
	child.ID, child.Mergeable = s.Child, s.Mergeable
	parent.Span.End, child.Span.Start = s.Key, s.Key
	parent.Epoch.Version++
	child.Epoch.Version++
	return parent, child, nil
}

// SplitKeysMax bounds the keys of a SplitRequest. A node creates its replicas of all children on one
// turn of the parent, and other shards wait meanwhile.
const SplitKeysMax = 128

// SplitRequest asks the leader of a shard to split it at one or more keys. The leader proposes one
// Split for each key, all at once.
type SplitRequest struct {
	Shard ID
	Epoch Epoch
	Keys  [][]byte // full keys in ascending order; a child starts at each
	Child ID       // the child at Keys[i] gets the ID Child+i, which no shard ever had
	// Mergeable says that placement chose the keys, and may remove these borders again.
	Mergeable bool
}

// Splits returns the splits in the order in which they are to be applied, and the descriptors after
// them: first the parent's, then the children's in order of key. It returns an InvalidError unless
// there are 1 to SplitKeysMax keys, or the error of the first split that d refuses.
//
// The largest key is first. So all remaining keys are in the parent. Each split names the epoch that
// the one before it leaves. If one is not applied, the later ones are refused.
func (q *SplitRequest) Splits(d *Descriptor) (splits []Split, after []Descriptor, err error) {
	n := len(q.Keys)
	if n == 0 || n > SplitKeysMax {
		return nil, nil, &InvalidError{Field: "split", Reason: fmt.Sprintf("has %d keys; the limits are 1 and %d", n, SplitKeysMax)}
	}
	parent, after := *d, make([]Descriptor, 1+n)
	epoch := q.Epoch
	for i := n - 1; i >= 0; i-- {
		s := Split{Shard: q.Shard, Epoch: epoch, Key: q.Keys[i], Child: q.Child + ID(i), Mergeable: q.Mergeable}
		if parent, after[1+i], err = s.Apply(&parent); err != nil {
			return nil, nil, err
		}
		splits = append(splits, s)
		epoch.Version++
	}
	after[0] = parent
	return splits, after, nil
}

// CheckSplit returns the reason why d cannot be split at a full key now, or nil.
//
// A shard with a joint configuration cannot be split. The child would be joint too. When it leaves
// the joint configuration, some of its replicas may not learn of that, and a single failure could
// then leave them without a quorum.
func (d *Descriptor) CheckSplit(key []byte) error {
	refuse := func(format string, args ...any) error {
		return &InvalidError{Field: "split key", Reason: fmt.Sprintf(format, args...)}
	}
	switch {
	case d.Span.Start[0] == SystemKeyspace:
		return refuse("is in the meta shard, which stays whole")
	case len(key) > StartKeyBytesMax:
		return refuse("has %s bytes, the limit is %s", words.Count(len(key)-1), words.Count(StartKeyBytesMax-1))
	case bytes.Equal(key, d.Span.Start):
		return refuse("is where shard %d starts already", d.ID)
	case !d.Span.Contains(key):
		return refuse("lies outside shard %d", d.ID)
	case d.IsJoint():
		return &NotReadyError{Shard: d.ID, Reason: "its configuration is joint; it can be split when that is left"}
	case d.Merge.Phase != NoMerge:
		return d.merging()
	}
	return nil
}
