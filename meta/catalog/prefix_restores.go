package catalog

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// PrefixRestore is a restore of a prefix into a live cluster that has not finished. One record has all of them, in order of target.
type PrefixRestore struct {
	Target         []byte // the prefix of the user keys that it writes
	Identity       string // of what is restored, for the process that completes it
	Description    string
	Command        string // that completes it
	KeysDone       uint64
	Began, Updated int64 // nanoseconds since 1970
}

const (
	prefixRestoresFormat = 1
	prefixRestoresMax    = 16
)

func prefixRestoresKey() []byte { return append([]byte{shard.SystemKeyspace}, "prefix-restores"...) }

// ListPrefixRestores lists them in order of target.
func (c *Catalog) ListPrefixRestores(done func([]PrefixRestore, error)) {
	readRecord(c, "listing the restores of prefixes", prefixRestoresKey(), decodePrefixRestores, done)
}

// PutPrefixRestore adds one, or replaces that with its target, and sets its times. done gets the list, or an InvalidError if that is full.
func (c *Catalog) PutPrefixRestore(p PrefixRestore, now time.Time, done func([]PrefixRestore, error)) {
	if len(p.Target) > shard.KeyBytesMax {
		done(nil, &shard.InvalidError{Field: "prefix", Reason: "is longer than any key"})
		return
	}
	changeRecord(c, "recording the restore of a prefix", prefixRestoresKey(), decodePrefixRestores, func(all []PrefixRestore) ([]byte, error) {
		p.Began, p.Updated = now.UnixNano(), now.UnixNano()
		switch i, found := slices.BinarySearchFunc(all, p, compareTargets); {
		case found:
			p.Began = all[i].Began
			all[i] = p
		case len(all) == prefixRestoresMax:
			return nil, &shard.InvalidError{Field: "cluster", Reason: fmt.Sprintf(
				"has %d unfinished restores of prefixes, which is the limit; `kiloraft doctor` lists them: complete one, or run `kiloraft restore --cancel`", len(all))}
		default:
			all = slices.Insert(all, i, p)
		}
		return appendPrefixRestores(nil, all), nil
	}, done)
}

// RemovePrefixRestores removes those whose target matches, and passes them to done.
func (c *Catalog) RemovePrefixRestores(matches func(target []byte) bool, done func(removed []PrefixRestore, err error)) {
	var removed []PrefixRestore
	changeRecord(c, "removing the record of the restore of a prefix", prefixRestoresKey(), decodePrefixRestores, func(all []PrefixRestore) ([]byte, error) {
		kept := slices.DeleteFunc(slices.Clone(all), func(p PrefixRestore) bool { return matches(p.Target) })
		if len(kept) == len(all) {
			return nil, nil
		}
		removed = slices.DeleteFunc(all, func(p PrefixRestore) bool { return !matches(p.Target) })
		return appendPrefixRestores(nil, kept), nil
	}, func(_ []PrefixRestore, err error) { done(removed, err) })
}

func compareTargets(a, b PrefixRestore) int { return bytes.Compare(a.Target, b.Target) }

func appendPrefixRestores(b []byte, all []PrefixRestore) []byte {
	b = codec.AppendUvarints(append(b, prefixRestoresFormat), uint64(len(all)))
	for _, p := range all {
		b = appendTexts(codec.AppendBytes(b, p.Target), p.Identity, p.Description, p.Command)
		b = appendTimes(codec.AppendUvarints(b, p.KeysDone), p.Began, p.Updated)
	}
	return b
}

// decodePrefixRestores decodes the record's value, which is empty if there is none.
func decodePrefixRestores(value []byte) (all []PrefixRestore, err error) {
	if len(value) == 0 {
		return nil, nil
	}
	r := codec.NewReader(value)
	r.Format(prefixRestoresFormat)
	n := r.Uvarint()
	if n > prefixRestoresMax {
		r.Fail("%d restores", n)
	}
	for ; n > 0 && r.Err() == nil; n-- {
		p := PrefixRestore{Target: r.Bytes()}
		readTexts(&r, &p.Identity, &p.Description, &p.Command)
		p.KeysDone = r.Uvarint()
		readTimes(&r, &p.Began, &p.Updated)
		if len(p.Target) > shard.KeyBytesMax || len(all) > 0 && compareTargets(all[len(all)-1], p) >= 0 {
			r.Fail("a target of %d bytes that is too long, or out of order", len(p.Target))
		}
		all = append(all, p)
	}
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("the record of the restores of prefixes: %w", err)
	}
	return all, nil
}
