package client

// Every key and range that a Client sends gets its prefix in this file, and every key that it receives loses it here.
// No call has prefix logic of its own.

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// WithPrefix returns a client for a namespace: the keys that begin with prefix and are longer than it. Its calls take
// and return keys without the prefix, and an unbounded range ends where the namespace does. That holds for its
// watches, sessions, locks, elections and transactions too. The prefix follows that of c, and is copied. End it with a
// separator, because the namespace "app1" contains the namespace "app10".
//
// The prefix counts toward KeyBytesMax and the size of a batch. Errors name keys without it, except for the text of a
// DeniedError, which names the whole keys that need a permission. The Prefix of a QuotaError or a RateLimitError is
// empty if the limit covers the whole namespace.
//
// Revisions and leases belong to the cluster. So Compact affects all keys, Leases lists all leases, and Revoke also
// deletes a lease's keys outside the namespace. LeaseKeys lists only those within it.
//
// WithPrefix makes no request. The new client uses the connections and options of c, and its Close does nothing: it
// ends when the client that Open has returned is closed.
func (c *Client) WithPrefix(prefix []byte) *Client {
	return &Client{shared: c.shared, keys: namespaceOf(slices.Concat(c.keys.prefix, prefix)), onCall: c.onCall}
}

// withoutPrefix returns a client for all keys of the cluster.
func (c *Client) withoutPrefix() *Client {
	all := *c
	all.keys = allKeys
	return &all
}

// namespace translates between the keys of a client's calls and full keys. It never changes.
type namespace struct {
	prefix []byte     // of full keys: the keyspace's byte, then the client's prefix
	all    shard.Span // the full keys of the namespace
}

// allKeys is the namespace of a client without a prefix.
var allKeys = &namespace{prefix: shard.UserKey(nil), all: shard.UserSpan()}

func namespaceOf(prefix []byte) *namespace {
	if len(prefix) == len(allKeys.prefix) {
		return allKeys
	}
	// The span leaves out the key that equals the prefix, which would be the empty key. It has an end, because the
	// keyspace's byte is below 0xff.
	return &namespace{prefix: prefix, all: shard.Span{Start: append(slices.Clip(prefix), 0), End: PrefixEnd(prefix)}}
}

// appendKey appends the full key of a key. It refuses a key that is empty or too long.
func (n *namespace) appendKey(b, key []byte) ([]byte, error) {
	if len(key) == 0 || len(key) > n.keyBytesMax() {
		return b, n.keyRefusal(key)
	}
	return append(append(b, n.prefix...), key...), nil
}

// fullKey is appendKey to a new slice.
func (n *namespace) fullKey(key []byte) ([]byte, error) {
	return n.appendKey(make([]byte, 0, len(n.prefix)+len(key)), key)
}

// keySpan returns the span of one key.
func (n *namespace) keySpan(key []byte) (shard.Span, error) {
	full, err := n.fullKey(key)
	return shard.Span{Start: full, End: append(slices.Clip(full), 0)}, err
}

// userKey returns the part of a full key of the namespace that callers see.
func (n *namespace) userKey(full []byte) []byte { return full[len(n.prefix):] }

func (n *namespace) keyValue(r *shard.Row) KeyValue {
	return KeyValue{Key: n.userKey(r.Key), Value: r.Value, Revision: r.Revision, KeyMeta: r.KeyMeta}
}

func (n *namespace) prefixBytes() int { return len(n.prefix) - len(allKeys.prefix) }

func (n *namespace) keyBytesMax() int { return KeyBytesMax - n.prefixBytes() }

func (n *namespace) keyRefusal(key []byte) error {
	if n == allKeys || len(key) == 0 {
		return shard.CheckKey(shard.UserKey(key))
	}
	return &InvalidError{Field: "key", Reason: fmt.Sprintf(
		"has %s bytes with the client's prefix of %s, the limit is %s",
		words.Count(n.prefixBytes()+len(key)), words.Count(n.prefixBytes()), words.Count(KeyBytesMax))}
}

// span returns the full keys of [start, end), in new slices; empty bounds: those of the namespace. The span may be
// empty.
func (n *namespace) span(start, end []byte) (shard.Span, error) {
	span, err := userSpan(start, end)
	switch {
	case err != nil || n == allKeys:
		return span, err
	case n.keyBytesMax() <= 0:
		return span, &InvalidError{Field: "prefix", Reason: fmt.Sprintf(
			"has %s bytes, which leaves no room for a key; the limit for both is %s",
			words.Count(n.prefixBytes()), words.Count(KeyBytesMax))}
	case max(len(start), len(end)) > n.keyBytesMax()+1:
		return span, &InvalidError{Field: "range",
			Reason: "has a bound that, with the client's prefix, is longer than any key"}
	case len(start) == 0 && string(end) == "\x00":
		return n.spanBeforeKeys(), nil
	}
	return shard.Span{Start: n.bound(start, n.all.Start), End: n.bound(end, n.all.End)}, nil
}

func (n *namespace) bound(key, unbounded []byte) []byte {
	if len(key) == 0 {
		return bytes.Clone(unbounded)
	}
	return slices.Concat(n.prefix, key)
}

// spanBeforeKeys stands for the range ["", "\x00"). That has no key, but batches and watches take it, and refuse an
// empty span. The result is not empty and lies within the namespace, but all that it holds is too long for a key.
func (n *namespace) spanBeforeKeys() shard.Span {
	zeros := slices.Concat(n.prefix, make([]byte, n.keyBytesMax()))
	return shard.Span{Start: append(bytes.Clone(zeros), 0), End: append(zeros, 1)}
}

// userSpan returns the span of full keys for a range of user keys, without any prefix.
func userSpan(start, end []byte) (shard.Span, error) {
	span := shard.UserSpan()
	if len(start) > 0 {
		span.Start = shard.UserKey(start)
	}
	if len(end) > 0 {
		span.End = shard.UserKey(end)
	}
	switch {
	case bytes.Compare(span.Start, span.End) > 0:
		return span, &InvalidError{Field: "range",
			Reason: `is inverted: it ends at "` + FormatKey(end) + `", before it starts`}
	case len(start) > KeyBytesMax+1 || len(end) > KeyBytesMax+1:
		return span, &InvalidError{Field: "range", Reason: "has a bound that is longer than any key"}
	}
	return span, nil
}

// batchRefusal returns the refusal of a batch without the prefix, which the check of its command may have quoted.
func (n *namespace) batchRefusal(b *BatchRequest, refusal error) error {
	if n == allKeys {
		return refusal
	}
	_, err := b.largeCommand(allKeys, 0) // it checks a batch of either form
	return cmp.Or(err, refusal)
}

// trimError removes the prefix from the error of one request, which no other request shares.
func (n *namespace) trimError(err error) {
	if n == allKeys {
		return
	}
	if quota, ok := errors.AsType[*QuotaError](err); ok {
		quota.Prefix = n.trimLimit(quota.Prefix)
	}
	if gaveUp, ok := errors.AsType[*GaveUpError](err); ok {
		if limited, ok := gaveUp.Last.(*RateLimitError); ok {
			limited.Prefix = n.trimLimit(limited.Prefix)
		}
	}
}

// trimLimit returns the prefix of a limit that applies to a key of the namespace. One of the two prefixes therefore
// begins with the other.
func (n *namespace) trimLimit(prefix string) string {
	return prefix[min(n.prefixBytes(), len(prefix)):]
}
