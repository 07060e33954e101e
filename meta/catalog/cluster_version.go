package catalog

import (
	"slices"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// VersionRecord is the record with the cluster version. A cluster without it is at version 1.
type VersionRecord struct {
	Minimum, Active clusterversion.Version
	// Raised are nodes whose stores were raised to Active before that became active, in ascending order. If
	// the store of one of them is below it, the store has gone back in time.
	Raised []shard.NodeID
}

const versionFormat = 1

// VersionKey returns the key of the VersionRecord.
func VersionKey() []byte { return append([]byte{shard.SystemKeyspace}, "version"...) }

func appendVersionRecord(b []byte, v *VersionRecord) []byte {
	b = codec.AppendUvarints(append(b, versionFormat), uint64(v.Minimum), uint64(v.Active), uint64(len(v.Raised)))
	for _, id := range v.Raised {
		b = codec.AppendUvarints(b, uint64(id))
	}
	return b
}

// DecodeVersionRecord decodes the record's value, which is nil if there is none. It accepts versions that
// this binary does not know, and ignores bytes at the end: from this record a binary learns that it is too old.
func DecodeVersionRecord(b []byte) (VersionRecord, error) {
	if b == nil {
		return VersionRecord{Minimum: clusterversion.V1, Active: clusterversion.V1}, nil
	}
	r := codec.NewReader(b)
	r.Format(versionFormat)
	v := VersionRecord{Minimum: clusterversion.FromNumber(r.Uvarint()), Active: clusterversion.FromNumber(r.Uvarint())}
	for n := r.Uvarint(); n > 0 && r.Err() == nil; n-- {
		v.Raised = append(v.Raised, shard.NodeID(r.Uvarint()))
	}
	if v.Active > v.Minimum {
		r.Fail("active cluster version %d above the minimum %d", v.Active, v.Minimum)
	}
	r.Rest()
	return v, r.Done()
}

// ClusterVersion reads the cluster version.
func (c *Catalog) ClusterVersion(done func(VersionRecord, error)) {
	c.changeVersion("reading the cluster version", VersionRecord{}, done)
}

// RaiseClusterVersion makes both versions of the record at least those of target, and returns the record.
// If the active version rises, the record gets target's Raised.
func (c *Catalog) RaiseClusterVersion(target VersionRecord, done func(VersionRecord, error)) {
	c.changeVersion("raising the cluster version", target, done)
}

func (c *Catalog) changeVersion(what string, target VersionRecord, done func(VersionRecord, error)) {
	var v VersionRecord
	r := &request{c: c, what: what, end: func(err error) { done(VersionRecord{}, err) }}
	r.change(VersionKey(), func(old []byte) ([]byte, error) {
		var err error
		if v, err = DecodeVersionRecord(old); err != nil || target.Minimum <= v.Minimum && target.Active <= v.Active {
			return nil, err
		}
		if target.Active > v.Active {
			v.Active, v.Raised = target.Active, slices.Sorted(slices.Values(target.Raised))
		}
		v.Minimum = max(v.Minimum, target.Minimum, v.Active)
		return appendVersionRecord(nil, &v), nil
	}, func([]byte) { done(v, nil) })
}
