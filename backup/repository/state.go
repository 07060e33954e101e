package repository

import (
	"cmp"
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/backup/repository/internal/envelope"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
)

// The names of the sections of state. A name has no hyphen.
const (
	sectionSettings = "settings"
	sectionPolicy   = "policy"
	sectionShards   = "shards"
	sectionLeases   = "leases"
	sectionLimits   = "limits"
	sectionPins     = "pins"
)

// sections are those that a restore needs.
var sections = []string{sectionSettings, sectionPolicy, sectionShards, sectionLeases}

// optionalSections begin with a chain's first limit or pin. So the releases that do not know one restore all other
// chains.
var optionalSections = []string{sectionLimits, sectionPins}

// optionalSection is a Section that is one of optionalSections.
type optionalSection interface{ isEmpty() bool }

// State is what a cluster has besides its keys.
type State struct {
	Settings Settings
	Policy   Policy
	Shards   Shards
	Leases   Leases // as last listed; Reader.Leases adds those that were granted since
	Limits   Limits
	Pins     Pins
}

// A Section is one field of State.
type Section interface {
	encode() (section string, buffer []byte, err error)
}

// Settings has the text of each setting that is set, by name.
type Settings map[string]string

func (s Settings) encode() (string, []byte, error) {
	return sectionSettings, appendList(newPayload(), slices.Sorted(maps.Keys(s)), func(b []byte, name string) []byte {
		return codec.AppendBytes(codec.AppendBytes(b, name), s[name])
	}), nil
}

func decodeSettings(r *codec.Reader) Settings {
	s := Settings{}
	for n := r.Uvarint(); n > 0 && r.Err() == nil; n-- {
		name := string(r.Bytes())
		s[name] = string(r.Bytes())
	}
	return s
}

// Policy is the users and roles. The key that signs tokens is never written, so TokenKey is empty after
// reading, also if Enabled.
type Policy struct {
	auth.Policy
	Skipped bool // the backup has left them out, so the cluster may have had some
	// Changes have led to the policy since the one in the writer's previous file. They begin later if the cluster no
	// longer had all, and a cluster below version 16 has none.
	Changes []auth.Change
}

// The first byte of a Policy.
const (
	policyDisabled = iota
	policyEnabled
	policySkipped
)

func (p Policy) encode() (string, []byte, error) {
	p.TokenKey = nil
	record, err := p.Encode()
	kind := byte(policyDisabled)
	switch {
	case p.Skipped:
		kind = policySkipped
	case p.Enabled:
		kind = policyEnabled
	}
	b := codec.AppendBytes(append(newPayload(), kind), record)
	if len(p.Changes) > 0 {
		b[envelope.HeaderBytes] = extendedFormat
		b = auth.AppendChanges(b, p.Changes...)
	}
	return sectionPolicy, b, err
}

func (p *Policy) decodeExtension(r *codec.Reader) {
	var err error
	if p.Changes, err = auth.DecodeChanges(r.Rest()); err == nil {
		_, err = p.Before(p.Changes) // so that Verify finds what would fail a restore
	}
	if err != nil {
		r.Fail("%v", err)
	}
}

func decodePolicy(r *codec.Reader) Policy {
	kind := r.Byte()
	if kind > policySkipped {
		r.Fail("a policy is of the kind %d", kind)
	}
	p, err := auth.DecodePolicy(r.Bytes())
	if err != nil {
		r.Fail("%v", err)
		return Policy{}
	}
	p.Enabled, p.TokenKey = kind == policyEnabled, nil
	return Policy{Policy: *p, Skipped: kind == policySkipped}
}

// Limits are the limits of prefixes and users.
type Limits struct{ *limits.Set }

func (l Limits) encode() (string, []byte, error) {
	return sectionLimits, limits.AppendSet(newPayload(), l.Set), nil
}

func decodeLimits(r *codec.Reader) Limits { return Limits{limits.ReadSet(r)} }

func (l Limits) isEmpty() bool { return l.Len() == 0 }

// Pins are the prefixes that are pinned to nodes. A restore sets those with a locality.
type Pins struct{ *pins.Set }

func (p Pins) encode() (string, []byte, error) {
	return sectionPins, pins.AppendSet(newPayload(), p.Set), nil
}

func decodePins(r *codec.Reader) Pins { return Pins{pins.ReadSet(r)} }

func (p Pins) isEmpty() bool { return p.Set == nil }

// Shards are the shards of users' keys, in order.
type Shards []Shard

// A Shard is where a shard begins.
type Shard struct {
	Start       []byte // without the prefix of the keyspace; empty for the first shard
	Kept        bool   // placement never merges across Start, and a restore splits there
	ConfVersion uint64
	Bytes       int64
}

func (s Shards) encode() (string, []byte, error) {
	return sectionShards, appendList(newPayload(), s, func(b []byte, s Shard) []byte {
		return codec.AppendUvarints(appendFlag(codec.AppendBytes(b, s.Start), s.Kept), s.ConfVersion, uint64(max(s.Bytes, 0)))
	}), nil
}

func decodeShards(r *codec.Reader) Shards {
	return readList(r, func(r *codec.Reader) Shard {
		return Shard{Start: r.Bytes(), Kept: readFlag(r), ConfVersion: r.Uvarint(), Bytes: readNumber(r)}
	})
}

// Leases are in order of their IDs after reading. Writing leaves out those without a TTL.
type Leases []Lease

// A Lease is what it takes to grant a lease again.
type Lease struct {
	ID    shard.LeaseID
	TTL   time.Duration // as granted
	Owner string        // a user, or ""
}

func compareLeases(a, b Lease) int { return cmp.Compare(a.ID, b.ID) }

func (ls Leases) encode() (string, []byte, error) {
	return sectionLeases, ls.appendTo(newPayload()), nil
}

// appendTo writes each owner once, so that the million leases of a cluster fit into one file.
func (ls Leases) appendTo(b []byte) []byte {
	ls = slices.DeleteFunc(slices.Clone(ls), func(l Lease) bool { return l.TTL <= 0 })
	slices.SortFunc(ls, compareLeases)
	ls = slices.CompactFunc(ls, func(a, b Lease) bool { return a.ID == b.ID })
	var owners []string
	indexes := map[string]uint64{}
	for _, l := range ls {
		if _, ok := indexes[l.Owner]; !ok {
			indexes[l.Owner], owners = uint64(len(owners)), append(owners, l.Owner)
		}
	}
	b = appendList(b, owners, codec.AppendBytes[string])
	return appendList(b, ls, func(b []byte, l Lease) []byte {
		return binary.AppendUvarint(codec.AppendUvarints(b, uint64(l.ID), uint64(l.TTL)), indexes[l.Owner])
	})
}

func decodeLeases(r *codec.Reader) Leases {
	owners := readList(r, func(r *codec.Reader) string { return string(r.Bytes()) })
	var previous shard.LeaseID
	return readList(r, func(r *codec.Reader) Lease {
		l := Lease{ID: shard.LeaseID(readNumber(r)), TTL: time.Duration(readNumber(r))}
		owner := r.Uvarint()
		if l.ID <= previous || owner >= uint64(len(owners)) {
			r.Fail("a lease is malformed or out of order")
			return Lease{}
		}
		previous, l.Owner = l.ID, owners[owner]
		return l
	})
}

// find returns a lease. It has no TTL if the list lacks it.
func (ls Leases) find(id shard.LeaseID) Lease {
	if i, found := slices.BinarySearchFunc(ls, Lease{ID: id}, compareLeases); found {
		return ls[i]
	}
	return Lease{ID: id}
}

// openSection decodes a state file into its field of s.
func (s *State) openSection(c *Chain, name stateName, file []byte) (err error) {
	r, path := c.repository, fullName(c.ID, name)
	switch name.section {
	case sectionSettings:
		s.Settings, err = openFile(r, path, file, decodeSettings)
	case sectionPolicy:
		s.Policy, err = openFile(r, path, file, decodePolicy)
	case sectionShards:
		s.Shards, err = openFile(r, path, file, decodeShards)
	case sectionLeases:
		s.Leases, err = openFile(r, path, file, decodeLeases)
	case sectionLimits:
		s.Limits, err = openFile(r, path, file, decodeLimits)
	case sectionPins:
		s.Pins, err = openFile(r, path, file, decodePins)
	default:
		// The seal tells a new section from a file that was renamed.
		if _, err = openFile(r, path, file, (*codec.Reader).Rest); err == nil {
			err = refuse(ErrNewerFormat, "backup file %s has state that this release cannot restore; use a newer kiloraft", path)
		}
	}
	return err
}

// stateFiles has one file of each section.
type stateFiles map[string]stateName

// stateAt returns the last file of each section up to a revision and a time. A section that was first
// written after that time has its first file, except an optional one: it was empty before.
func (c *Chain) stateAt(revision shard.Revision, t instant) stateFiles {
	files := stateFiles{}
	for _, f := range c.states {
		_, found := files[f.section]
		if f.isUpTo(revision, t) || (f.revision == revision && !found && !slices.Contains(optionalSections, f.section)) {
			files[f.section] = f.stateName
		}
	}
	return files
}

func (c *Chain) readState(ctx context.Context, files stateFiles) (State, error) {
	var s State
	for _, section := range slices.Sorted(maps.Keys(files)) {
		file, err := fetch(ctx, c.repository.location, fullName(c.ID, files[section]))
		if err == nil {
			err = s.openSection(c, files[section], file)
		}
		if err != nil {
			return State{}, err
		}
	}
	return s, nil
}
