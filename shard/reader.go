package shard

import "github.com/kiloraft/kiloraft/internal/codec"

// reader decodes the fields of this package's encodings.
type reader struct{ codec.Reader }

func newReader(b []byte) reader { return reader{codec.NewReader(b)} }

// copyBytes reads a length-prefixed field into new memory.
func (r *reader) copyBytes() []byte { return append([]byte{}, r.Bytes()...) }

func (r *reader) revision() Revision { return r.checkRevision(r.Uvarint()) }

func (r *reader) checkRevision(v uint64) Revision {
	if v > uint64(MaxRevision) {
		r.Fail("revision %d", v)
		return 0
	}
	return Revision(v)
}

func (r *reader) clusterID() ClusterID {
	var id ClusterID
	copy(id[:], r.Take(uint64(len(id))))
	return id
}
