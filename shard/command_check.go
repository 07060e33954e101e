package shard

import (
	"bytes"
	"fmt"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard/role"
)

// Check returns an InvalidError if a field exceeds its limit or does not fit the keyspace, or
// if only a shard's leader may propose the command. The client library and the server call
// it.
func (c *Command) Check() error {
	if sender := c.Kind.Sender(); sender != SenderClient && sender != SenderNode {
		return unknownKind()
	}
	switch c.Kind {
	case KindPut, KindDelete, KindIncrement, KindCompareAndPut, KindGet, KindGetChanged:
		if err := c.checkKey(); err != nil {
			return err
		}
	case KindScan, KindDeleteRange, KindUsage:
		if err := c.checkSpan(); err != nil {
			return err
		}
	case KindHistory:
		return c.checkHistory()
	case KindWatch:
		return c.checkWatch()
	case KindWatchControl:
	case KindBatch:
		if err := c.checkBatch(); err != nil {
			return err
		}
	case KindEvaluate, KindPrepare, KindResolve, KindFence:
		if key := c.RoutingKey(); len(key) == 0 || key[0] != UserKeyspace {
			return &InvalidError{Field: "transaction", Reason: "is outside the user keyspace"}
		}
	case KindGrant, KindRevoke, KindKeepAlive, KindTimeToLive, KindLeaseKeys, KindListLeases, KindDeadLeases, KindEndOrphans, KindFindLeased,
		KindAttaching, KindMayAttach:
		if err := c.checkLeases(); err != nil {
			return err
		}
	case KindBeginRestore, KindRestore, KindEndRestore:
		if err := c.checkRestore(); err != nil {
			return err
		}
	case KindMerge, KindFreeze, KindThaw, KindKeep, KindMergeReady:
		if err := c.checkMerge(); err != nil {
			return err
		}
	case role.KindAssign, role.KindAssignOracle, role.KindReplay, role.KindWriteIf:
		if err := c.checkStandby(); err != nil {
			return err
		}
	case KindReserve:
		if err := c.checkReserve(); err != nil {
			return err
		}
	case KindCompact:
	case KindAdvanceRevision:
		if c.Revision > AdvanceRevisionMax {
			return &InvalidError{Field: "revision", Reason: fmt.Sprintf("is %d, the limit is %d", c.Revision, AdvanceRevisionMax)}
		}
	case KindAllocate:
		if c.Limit > AllocateMax {
			return &InvalidError{Field: "allocation", Reason: fmt.Sprintf("of %d revisions, the limit is %s", c.Limit, words.Count(AllocateMax))}
		}
	default:
		return unknownKind()
	}
	if c.AnyReplica && c.Revision == 0 && !c.Stale {
		return &InvalidError{Field: "revision", Reason: "is missing: only a read at a revision may be served by any replica"}
	}
	if c.Stale || c.AtNewest {
		return c.checkChosenRevision()
	}
	return nil
}

// checkChosenRevision checks a read whose replica may choose the revision.
func (c *Command) checkChosenRevision() error {
	isGet := c.Kind == KindGet && c.Key[0] == UserKeyspace
	isScan := c.Kind == KindScan && c.Start[0] == UserKeyspace
	switch {
	case c.Stale && (!c.AnyReplica || (!isGet && !isScan)):
		return &InvalidError{Field: "command", Reason: "is stale, and no read of user keys at any replica"}
	case c.AtNewest && ((!isGet && !isScan) || c.AnyReplica || c.Revision != 0):
		return &InvalidError{Field: "command", Reason: "is at the newest revision, and no plain read of user keys"}
	}
	return nil
}

func (c *Command) checkHistory() error {
	if err := c.checkKey(); err != nil {
		return err
	}
	switch {
	case c.System():
		return &InvalidError{Field: "key", Reason: "is in the system keyspace, which has no versions"}
	case c.AtNewest == (c.Revision != 0):
		return &InvalidError{Field: "history", Reason: "must be read either at a revision or at the newest one"}
	case c.Reverse || c.AnyReplica:
		return &InvalidError{Field: "options", Reason: "are not those of a history"}
	}
	return nil
}

func unknownKind() error { return &InvalidError{Field: "command", Reason: "is of an unknown kind"} }

func (c *Command) checkKey() error {
	if err := CheckKey(c.Key); err != nil {
		return err
	}
	if err := CheckValue(c.Value); err != nil {
		return err
	}
	if err := CheckValue(c.Expect); err != nil {
		return err
	}
	if err := checkLeaseOf(c.Kind, c.Lease); err != nil {
		return err
	}
	switch ks := c.Key[0]; {
	case ks != SystemKeyspace && ks != UserKeyspace:
		return &InvalidError{Field: "key", Reason: "is in no keyspace"}
	case c.Lease != 0 && ks != UserKeyspace:
		return &InvalidError{Field: "lease", Reason: "is set for a key outside the user keyspace"}
	case (c.Kind == KindIncrement || c.Kind == KindCompareAndPut || c.Kind == KindGetChanged) && ks != SystemKeyspace:
		return &InvalidError{Field: "key", Reason: "is outside the system keyspace, which this command is for"}
	}
	return nil
}

func (c *Command) checkSpan() error {
	span := Span{Start: c.Start, End: c.End}
	switch {
	case !span.Valid():
		return &InvalidError{Field: "range", Reason: "is empty, inverted or outside one keyspace"}
	case len(c.Start)-1 > KeyBytesMax+1 || len(c.End)-1 > KeyBytesMax+1:
		return &InvalidError{Field: "range", Reason: "has a bound that is longer than any key"}
	case c.CountOnly && c.Reverse:
		return &InvalidError{Field: "range", Reason: "is counted in reverse; count it from its start"}
	case c.Kind != KindDeleteRange && c.Kind != KindUsage:
	case c.Start[0] != UserKeyspace:
		return &InvalidError{Field: "range", Reason: "is outside the user keyspace, which this command is for"}
	case c.Kind == KindUsage && (c.Reverse || c.Revision == 0):
		return &InvalidError{Field: "range", Reason: "is measured in reverse, or at no revision"}
	case c.Kind == KindUsage:
	case c.Reverse || c.KeysOnly || c.AnyReplica:
		return &InvalidError{Field: "range", Reason: "is deleted with options that only scans have"}
	case c.Limit == 0 || c.Limit > DeleteRangeMax:
		return &InvalidError{Field: "limit", Reason: fmt.Sprintf("is %d keys, the limits are 1 and %s", c.Limit, words.Count(DeleteRangeMax))}
	}
	return nil
}

// System reports whether the command is for the system keyspace.
func (c *Command) System() bool {
	anchor := c.RoutingKey()
	return len(anchor) > 0 && anchor[0] == SystemKeyspace
}

// RoutingKey returns the key that decides to which shard a command goes: its key, the anchor of a
// batch, or the bound at which a scan begins, which is End if it is in reverse. An allocation goes to
// the meta shard. Commands that only a leader proposes have none.
func (c *Command) RoutingKey() []byte {
	switch c.Kind {
	case KindScan, KindDeleteRange, KindWatch, KindUsage:
		if c.Reverse {
			return c.End
		}
		return c.Start
	case KindBatch, KindEvaluate, KindPrepare, KindDecide:
		return c.anchor()
	case KindGrant, KindRevoke, KindKeepAlive, KindTimeToLive, KindLeaseKeys, KindListLeases, KindDeadLeases, KindEndOrphans,
		KindAttaching, KindMayAttach:
		return SystemSpan().Start
	case KindRestore:
		return RestoreRows(c.Value).FirstKey()
	case KindFindLeased:
		return c.Start // of its read in one shard; the command itself goes to a node
	case KindAllocate, KindCompact, KindAdvanceRevision:
		return SystemSpan().Start
	}
	return c.Key
}

// Within reports whether all keys of a command, or its range, lie in s.
func (c *Command) Within(s Span) bool {
	switch c.Kind {
	case KindSetGCThreshold, KindAllocate, KindCompact, KindAdvanceRevision, KindComputeDigest, KindCompareDigest, KindSplit, KindForget, KindSweep,
		KindBeginMerge, KindCommitMerge, KindAbortMerge, KindEndMerge:
		return true
	case KindRestore:
		return RestoreRows(c.Value).within(s)
	case KindScan, KindDeleteRange, KindWatch, KindUsage:
		return bytes.Compare(c.Start, c.End) < 0 && s.Covers(Span{Start: c.Start, End: c.End})
	case KindBatch, KindEvaluate, KindPrepare, KindDecide:
		for i := range c.Compares {
			if !c.Compares[i].keys().within(s) {
				return false
			}
		}
		return !c.anyOp(func(o *BatchOp) bool { return !o.keys().within(s) })
	}
	return c.Kind.IsAboutLeases() || s.Contains(c.Key)
}

// anchor returns the first key that a batch may write: in Then, or in Else if that writes none. For a
// batch that can only read it is the first key that it names.
//
// An add precedes the other writes of its list. The anchor's shard decides a transaction, and holds no part of it. So
// transactions that share only a counter are pipelined there, instead of holding the counter one after the other.
// An append comes next, so that the readers of an outbox wait for no part.
func (c *Command) anchor() []byte {
	for _, ops := range [...][]BatchOp{c.Then, c.Else} {
		var first *BatchOp
		for i := range ops {
			switch o := &ops[i]; {
			case o.Kind == KindAdd:
				return o.Key
			case o.IsWrite() && (first == nil || (o.Kind == KindAppend && first.Kind != KindAppend)):
				first = o
			}
		}
		if first != nil {
			return first.Key
		}
	}
	switch {
	case len(c.Compares) > 0:
		return c.Compares[0].Key
	case len(c.Then) > 0:
		return c.Then[0].Key
	case len(c.Else) > 0:
		return c.Else[0].Key
	}
	return nil
}
