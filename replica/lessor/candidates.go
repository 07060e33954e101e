package lessor

// Most leases have a few keys, as a lock's or a service's. A search would ask every shard for them. But each put asks
// for its lease and names its key (shard.KindAttaching). So the lessor that has granted a lease can keep a list of
// candidates, and read only these.
//
// Invariant: while a lease has a list, it includes every key that has the lease, or that an answered put may attach.
//
//   - The list begins with the grant, for an ID that the lessor has chosen. No key names such an ID before.
//   - No put skips the question (Client.KnownAlive), because the answers about a lease with a list say so.
//   - A question without keys ends the list, and so does one for an append.
//   - The list is in no record, and ends with the term. A successor answers puts only until the mark "ending".
//
// A candidate may have lost the lease, or its put may be on its way. So it is read at the revision of the search, which
// waits for that put. If a read fails, the search follows.
//
// Questions slow down a lease that many puts use, so its list ends early. A node also ends it by a question without
// keys, the first time that a put would wait only for the sake of the list (Client.OnlyWatched).

import (
	"bytes"
	"slices"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// candidates is the list of one lease.
type candidates struct {
	keys  [][]byte // full keys, in order
	named int      // how often puts have named one of them
	bytes int      // its share of term.candidateBytes
}

const (
	// candidatesMax bounds the keys of a list, and those that are read instead of one search.
	candidatesMax = 16
	// namedPerCandidateMax allows for a put that asks both before and after it gets its revision.
	namedPerCandidateMax = 2
	// A list and each of its keys count as candidateOverheadBytes, and all lists as candidateBytesMax at most.
	candidateOverheadBytes = 48
	candidateBytesMax      = 4 << 20
	// candidateTimeout is how long the reads may delay a search.
	candidateTimeout = searchTimeout / 2
)

// beginCandidates gives a lease without keys its list.
func (t *term) beginCandidates(l *lease) {
	l.candidates = &candidates{}
	t.chargeCandidates(l, candidateOverheadBytes)
}

// addCandidate notes that a put has named a full key. A nil key stands for any.
func (t *term) addCandidate(l *lease, key []byte) {
	c := l.candidates
	if c == nil {
		return
	}
	c.named++
	i, listed := slices.BinarySearchFunc(c.keys, key, bytes.Compare)
	switch {
	case key == nil, listed && c.named > namedPerCandidateMax*len(c.keys), !listed && len(c.keys) == candidatesMax:
		t.endCandidates(l)
	case !listed:
		c.keys = slices.Insert(c.keys, i, bytes.Clone(key))
		t.chargeCandidates(l, candidateOverheadBytes+len(key))
	}
}

// chargeCandidates counts the memory of a list, and ends the list if it does not fit.
func (t *term) chargeCandidates(l *lease, size int) {
	l.candidates.bytes += size
	t.candidateBytes += size
	if t.candidateBytes > candidateBytesMax {
		t.endCandidates(l)
	}
}

func (t *term) endCandidates(l *lease) {
	if l.candidates != nil {
		t.candidateBytes -= l.candidates.bytes
		l.candidates = nil
	}
}

// candidatesFor returns, in order, all keys that a search could find. ok is false if they are many, or not known.
func (t *term) candidatesFor(request *shard.LeaseRequest) (all []shard.LeasedKey, ok bool) {
	for _, id := range request.IDs {
		l := t.leases[id]
		if l == nil || l.candidates == nil {
			return nil, false
		}
		for _, key := range l.candidates.keys {
			if k := (shard.LeasedKey{Lease: id, Key: key}); k.Compare(request.From) >= 0 {
				all = append(all, k)
			}
		}
		if len(all) > candidatesMax {
			return nil, false
		}
	}
	return all, true
}

// find is search for a request whose Closed is set. It reads the candidates instead, if it can.
func (t *term) find(request shard.LeaseRequest, done func(*page)) {
	keys, ok := t.candidatesFor(&request)
	if !ok {
		t.search(request, done)
		return
	}
	waiting, failed := len(keys)+1, false
	answered := func() {
		waiting--
		switch {
		case waiting > 0: // for other reads
		case failed:
			t.search(request, done)
		default:
			keys = slices.DeleteFunc(keys, func(k shard.LeasedKey) bool { return k.Lease == 0 })
			done(&page{closed: request.Closed, spans: []shard.Span{shard.UserSpan()}, keys: keys, ofCandidates: true})
		}
	}
	for i, k := range keys {
		get := shard.Command{Kind: shard.KindGet, Key: k.Key, Revision: request.Closed, KeysOnly: true}
		t.cfg.KV.DoWith(get, router.Options{Timeout: candidateTimeout}, func(res shard.Result, err error) {
			attached := res.Found && res.Lease == k.Lease
			t.submit(func() {
				if !attached {
					keys[i].Lease = 0
				}
				failed = failed || err != nil
				answered()
			})
		})
	}
	answered()
}
