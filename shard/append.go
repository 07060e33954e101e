package shard

// An append puts a value under a stamped key, which contains the revision of its commit. FoundationDB calls that a
// versionstamped key. The second append of a list, with the prefix "outbox/" and the suffix "/paid", writes at revision 700:
//
//	outbox/0000000000000000700-00001/paid
//
// # The simple case
//
// One shard has the prefix. It applies writes in the order of their revisions, so each key sorts after all earlier ones.
//
// # What breaks
//
// Nobody knows the key before the revision is allocated, and routing, permissions, locks and retries all need it earlier.
//
// # The rule
//
// Until it is applied, an append is an operation on the range of all keys that it may get. That begins at the stamp after
// its floor, which is any revision that its sender knows to be allocated. If the floor is 650:
//
//	[outbox/0000000000000000651, outbox/:)
//
// A boundary within the range makes the batch a transaction, like any range. Each shard computes the key, and the one
// whose share contains it writes it.
//
// Invariant: if a scan returns a stamped key, every later scan returns the same stamps below it. A scan shows the state at
// one revision, and waits for the parts that may write up to it. So each stamp that it lacks is above all that it has.
//
// Appends never block each other, because their revisions differ. Otherwise an outbox would commit one transaction at
// a time. And a part that was prepared at revision 690 blocks only the stamps from 691 on, and is in the way of no other.

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/kiloraft/kiloraft/internal/words"
)

// KindAppend is an operation of a batch. It puts Value, with Lease, under StampedKey. Its result has only the revision.
// It is carried out after the other operations of its list.
const KindAppend Kind = 69

const (
	revisionDigits = 19
	positionDigits = 5
	// StampBytes is the length of what a stamped key has between its prefix and its suffix.
	StampBytes = revisionDigits + 1 + positionDigits
	// afterDigits is the byte that follows '9'.
	afterDigits = ':'
)

// NewAppend returns an append without a value. prefix is a full key, and is copied. position is the number of appends
// before it in its list. floor was allocated before the call, and all attempts of an operation have the same one.
func NewAppend(prefix, suffix []byte, position int, floor Revision) BatchOp {
	stamps := StampsAbove(prefix, floor)
	return BatchOp{Kind: KindAppend, Key: stamps.Start, End: stamps.End, PrefixBytes: uint16(len(prefix)),
		Position: uint16(position), Suffix: suffix}
}

// StampsAbove returns the span of the stamped keys that a prefix gets after a revision, in new memory.
func StampsAbove(prefix []byte, revision Revision) Span {
	b := append(make([]byte, 0, 2*len(prefix)+revisionDigits+1), prefix...)
	b = appendDigits(b, uint64(revision)+1, revisionDigits)
	return Span{Start: slices.Clip(b), End: append(append(b, prefix...), afterDigits)[len(b):]}
}

// StampedKey returns the key of an append, in a new slice.
func StampedKey(prefix []byte, revision Revision, position int, suffix []byte) []byte {
	key := append(make([]byte, 0, len(prefix)+StampBytes+len(suffix)), prefix...)
	key = append(appendDigits(key, uint64(revision), revisionDigits), '-')
	return append(appendDigits(key, uint64(position), positionDigits), suffix...)
}

// appendDigits appends the last decimal digits of n, with leading zeros.
func appendDigits(b []byte, n uint64, digits int) []byte {
	b = append(b, make([]byte, digits)...)
	for i := range digits {
		b[len(b)-1-i], n = '0'+byte(n%10), n/10
	}
	return b
}

// StampOf returns the revision in a key that begins with a prefix, and whether the key has a stamp there.
func StampOf(key, prefix []byte) (Revision, bool) {
	stamp := key[len(prefix):]
	if len(stamp) < StampBytes || stamp[revisionDigits] != '-' {
		return 0, false
	}
	_, err := strconv.ParseUint(string(stamp[revisionDigits+1:StampBytes]), 10, 64)
	revision, ok := parseRevision(stamp[:revisionDigits])
	return revision, ok && err == nil
}

func parseRevision(digits []byte) (Revision, bool) {
	n, err := strconv.ParseUint(string(digits), 10, 64)
	return Revision(n), err == nil && len(digits) == revisionDigits && Revision(n) <= MaxRevision
}

// Prefix returns the prefix of an append. The range of a share may be cut, but it still begins with the prefix.
func (o *BatchOp) Prefix() []byte { return o.Key[:o.PrefixBytes] }

// StampedKey returns the key that an append gets at a revision, and whether it lies in the range of this share.
func (o *BatchOp) StampedKey(revision Revision) (key []byte, own bool) {
	key = StampedKey(o.Prefix(), revision, int(o.Position), o.Suffix)
	return key, Span(o.keys()).Contains(key)
}

// KeysAbove returns the keys that the operation is about, if its batch gets a revision above another. ok is false for
// the share of an append that has only older stamps.
func (o *BatchOp) KeysAbove(revision Revision) (keys KeyRange, ok bool) {
	if o.Kind != KindAppend || revision == 0 {
		return o.keys(), true
	}
	return o.keys().cut(StampsAbove(o.Prefix(), revision))
}

func (o *BatchOp) isAppend() bool { return o.Kind == KindAppend }

// HasAppend reports whether a batch, or a share of one, has an append in either list.
func (c *Command) HasAppend() bool { return c.anyOp((*BatchOp).isAppend) }

// NewestFloor returns the highest floor of the appends of a whole batch, or 0. The batch must get a later revision, or
// no shard would write the key.
func (c *Command) NewestFloor() (newest Revision) {
	c.anyOp(func(o *BatchOp) bool {
		if o.Kind == KindAppend {
			first, _ := parseRevision(o.Key[o.PrefixBytes:])
			newest = max(newest, max(first, 1)-1)
		}
		return false
	})
	return newest
}

// checkAppend checks an append of a whole batch.
func (o *BatchOp) checkAppend() error {
	n := int(o.PrefixBytes)
	if n == 0 || len(o.Key) != n+revisionDigits || len(o.End) != n+1 || o.End[n] != afterDigits ||
		!bytes.HasPrefix(o.End, o.Prefix()) {
		return InputBatch.Invalidf("has an append whose range is not that of a prefix's stamps")
	}
	if first, ok := parseRevision(o.Key[n:]); !ok || first == 0 {
		return InputBatch.Invalidf("has an append whose range does not begin at a revision")
	}
	if err := CheckStampedKey(n-1, len(o.Suffix)); err != nil {
		return err
	}
	return checkBatchKey(o.Key, o.Value)
}

// CheckStampedKey returns an InvalidError if a prefix and a suffix of some lengths make a key that is too long.
func CheckStampedKey(prefixBytes, suffixBytes int) error {
	if n := prefixBytes + StampBytes + suffixBytes; n > KeyBytesMax {
		return &InvalidError{Field: "key", Reason: "has " + words.Count(n) + " bytes with its prefix, stamp and suffix, " +
			"the limit is " + words.Count(KeyBytesMax)}
	}
	return nil
}

// checkAppends refuses a list in which two appends could get one key. It also refuses a range that follows the list's
// first append, and overlaps the stamps of any: the range might have to include a key that has no name yet.
func checkAppends(ops []BatchOp) error {
	var stamps, ranges []KeyRange
	for i := range ops {
		switch o := &ops[i]; {
		case o.Kind == KindAppend && int(o.Position) != len(stamps):
			return InputBatch.Invalidf("has appends that are not numbered in the order of their list")
		case o.Kind == KindAppend:
			stamps = append(stamps, KeyRange{o.Prefix(), o.End})
		case o.End != nil && len(stamps) > 0:
			ranges = append(ranges, o.keys())
		}
	}
	if len(ranges) == 0 {
		return nil
	}
	for i := range stamps {
		stamps[i] = KeyRange(StampsAbove(stamps[i].Start, 0))
	}
	stamps = mergeRanges(stamps)
	if slices.ContainsFunc(ranges, func(r KeyRange) bool { return r.overlapsAny(stamps) }) {
		return InputBatch.Invalidf("scans or deletes the keys of an append, whose key is not known before the " +
			"commit; move the appends to the end of their list")
	}
	return nil
}
