package bulkload

import (
	"context"
	"iter"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/client"
)

// Source is the state that a load gives to a cluster.
type Source struct {
	// Identity tells sources apart, in at most 1 KiB. A load resumes only with the identity that it began with, so two sources
	// with one identity must have the same keys.
	Identity    string
	Description string // for status and errors: "revision 1,204 of s3://backups/a"
	Command     string // that resumes the load, without secrets; may be empty
	// FirstRevision is the cluster's compacted revision at the end. It is above the revisions of all keys. A load that resumes
	// keeps the one that it began with.
	FirstRevision client.Revision

	Borders [][]byte // user keys at which shards begin, in any order; placement never merges across them
	// Spans are in order, and do not overlap. Keys outside them are not read. Several are read at the same time, and further
	// shards, which placement may merge, begin at or shortly before their starts.
	Spans []Span
	// Keys returns the keys of [start, end) in order, each with its revisions, version and lease. The range is a span, or the
	// rest of one. The slices of a row may be reused for the next.
	Keys func(ctx context.Context, start, end []byte) iter.Seq2[client.KeyValue, error]

	Settings map[string]string // by name, as `kiloraft settings set` takes them
	Limits   *limits.Set
	// Leases returns the leases, among them all that keys name. It is called after the keys are written; nil: there are none.
	Leases func(context.Context) ([]Lease, error)
	Policy *auth.Policy // nil: no users and roles; its token key is not used
}

// Span is the user keys of [Start, End). Empty bounds are unbounded.
type Span struct {
	Start, End []byte
	Bytes      int64 // of keys and values, an estimate
}

// Lease is a lease as it was granted.
type Lease struct {
	ID    client.LeaseID
	TTL   time.Duration
	Owner string // a user; empty: none
}
