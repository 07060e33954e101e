package client

import (
	"context"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// CallOption changes how one call is carried out. A call that does not take it fails with an
// InvalidError.
type CallOption func(*callOptions)

type callOptions struct {
	retries    *int
	operation  *Operation
	revision   *Revision
	anyReplica bool
	stale      bool
	keysOnly   bool
	tentative  bool
	at         *Revision
	lease      LeaseID
	ttl        *time.Duration
}

// WithRetries replaces Options.MaxRetries for one write: how often it is sent again after an
// answer was lost. 0: never; the call then ends with ErrUndetermined when an answer is lost.
// Attempts that provably did not take effect do not count.
func WithRetries(n int) CallOption {
	return func(o *callOptions) { o.retries = &n }
}

// WithOperation makes a write the given operation, which takes effect once, however often and by
// whatever program it is repeated. Put, Delete, CompareAndSwap, Batch and Begin take it.
//
// It is for a program that may end before it knows the outcome. Before the first call it stores
// the operation, and what it is about to write, where they survive; later it repeats the call
// with both. Use an operation for one write only. With another key it is another write; with
// another value for the same key it is an InvalidError, where the cluster can tell.
//
// A result belongs to the operation, and every call gets the same one, whichever attempt took
// effect. That holds too if a condition did not hold and nothing was written: no attempt that is
// still on its way will write. Only a batch that could not write anything is evaluated anew each
// time.
//
// An error is about the attempts of this call, and not about those of other programs. An
// operation that is older than the retention ends with an OutcomeLostError.
//
// Keep the operation from other users. One who has it, and may write the key, can test guesses of the value.
func WithOperation(op Operation) CallOption {
	return func(o *callOptions) { o.operation = &op }
}

// WithLease attaches the keys of Put, MultiPut, CompareAndSwap and Tx.Put to a lease: they are deleted when it ends. Add
// and Tx.Add attach a key if they create it. In a Batch it applies to the puts and adds that name no lease themselves. A
// later put with another lease, or with none, detaches the key. If the lease has ended, the write fails with
// ErrLeaseNotFound and writes nothing. 0 is no lease.
//
// Put, MultiPut and Add refuse the lease of a key that was put WithTTL for any key that does not have it already.
//
// For Grant it is the ID of the new lease.
func WithLease(id LeaseID) CallOption {
	return func(o *callOptions) { o.lease = id }
}

// AtRevision makes Get, MultiGet and Begin read the values as they were at a revision: that of a write,
// one from a result, or one from Client.Revision. The read fails with ErrFutureRevision if the
// revision was not allocated yet, and with ErrCompacted if it is compacted or older than the retention.
func AtRevision(r Revision) CallOption {
	return func(o *callOptions) { o.revision = &r }
}

// AnyReplica lets any replica serve a read at a revision (AtRevision, or ScanOptions.Revision).
// If the replica has not applied that revision yet, the leader serves the read.
func AnyReplica() CallOption {
	return func(o *callOptions) { o.anyReplica = true }
}

// Stale lets the nearest replica serve a Get or a MultiGet, at the newest revision that it can serve without asking
// other nodes. So the call needs no majority, and may miss any write, also one of this client. The state is usually less
// than a second old; on a node that is cut off there is no bound. A later call may see an older one.
//
// With AtRevision the result is exact, and Stale only chooses the replica. If that does not have the revision yet, it
// asks its leader once, so further reads of the shard at the revision ask no other node.
func Stale() CallOption {
	return func(o *callOptions) { o.stale = true }
}

// ReportRevision makes Get set *at to the revision whose state it has seen, also if it fails with ErrNotFound. A watch
// or another read may go on from there. Without Stale and AtRevision that is the cluster's newest one during the call.
func ReportRevision(at *Revision) CallOption {
	return func(o *callOptions) { o.at = at }
}

// WithoutValue makes Get and MultiGet return the revision and the KeyMeta of a key, but not its value. That is faster
// for large values.
func WithoutValue() CallOption {
	return func(o *callOptions) { o.keysOnly = true }
}

// Tentative is for a node's own client, and may change in any release. It sends the gets of Get and MultiGet as polls
// (shard.Command.Poll), which need no roll call. Their results may be outdated, so they must only choose a write that
// checks them again.
func Tentative() CallOption {
	return func(o *callOptions) { o.tentative = true }
}

// NewOperation returns an operation for one write. Its start revision is the newest one.
// The operation can be repeated until that revision is older than the retention.
func (c *Client) NewOperation(ctx context.Context) (_ Operation, err error) {
	c, report := c.observe(ctx, "NewOperation")
	defer report.end(&err)
	start, err := c.Revision(ctx)
	if err != nil {
		return Operation{}, err
	}
	return Operation{ID: c.router.NewOperationID(), StartRevision: start}, nil
}

// Sets of options that a call takes.
const (
	takesRetries = 1 << iota
	takesOperation
	takesRevision
	takesAnyReplica
	takesLease
	takesTTL
	takesStale
	takesReport
	takesKeysOnly
	takesTentative

	takesWrite = takesRetries | takesOperation | takesLease
)

// collectOptions applies the options of a call, and checks that it takes them.
func collectOptions(taken int, opts []CallOption) (callOptions, error) {
	if len(opts) == 0 {
		return callOptions{}, nil // without the allocation that applying them costs
	}
	return applyOptions(taken, opts)
}

func applyOptions(taken int, opts []CallOption) (o callOptions, err error) {
	for _, f := range opts {
		f(&o)
	}
	for _, x := range [...]struct {
		given  bool
		option int
		name   string
	}{{o.retries != nil, takesRetries, "retries"}, {o.operation != nil, takesOperation, "operation"}, {o.revision != nil, takesRevision, "revision"},
		{o.anyReplica, takesAnyReplica, "any replica"}, {o.lease != 0, takesLease, "lease"},
		{o.stale, takesStale, "stale"}, {o.at != nil, takesReport, "reported revision"},
		{o.keysOnly, takesKeysOnly, "without value"}, {o.tentative, takesTentative, "tentative"},
		{o.ttl != nil, takesTTL, "time to live"}} {
		if x.given && taken&x.option == 0 {
			return o, &shard.InvalidError{Field: x.name, Reason: "is not an option of this call"}
		}
	}
	switch {
	case o.operation != nil && (o.operation.ID.Session == 0 || o.operation.StartRevision > shard.MaxRevision):
		return o, &shard.InvalidError{Field: "operation", Reason: "was not made by NewOperation"}
	case o.operation != nil && o.operation.StartRevision == 0:
		return o, &shard.InvalidError{Field: "operation",
			Reason: "has no StartRevision; restore every field that NewOperation has set (see CHANGELOG.md for Birth)"}
	case o.revision != nil:
		if err := checkRevision(*o.revision); err != nil {
			return o, err
		}
	}
	if o.anyReplica && taken&takesRevision != 0 && o.revision == nil {
		return o, &shard.InvalidError{Field: "any replica", Reason: "is for reads at a revision"}
	}
	return o, o.checkTTL()
}

// readRevision returns the revision to read at; 0: the latest state.
func (o *callOptions) readRevision() Revision {
	if o.revision == nil {
		return 0
	}
	return *o.revision
}

func (o *callOptions) routerOptions() (r router.Options) {
	if o.retries != nil {
		// For the router 0 is its default, and a negative number means never.
		if r.MaxRetries = *o.retries; r.MaxRetries <= 0 {
			r.MaxRetries = -1
		}
	}
	if o.operation != nil {
		r.Operation = *o.operation
	}
	return r
}

// checkRevision refuses a revision that no write can have.
func checkRevision(r Revision) error {
	switch {
	case r == 0:
		return &shard.InvalidError{Field: "revision", Reason: "is 0; revisions begin with 1"}
	case r > shard.MaxRevision:
		return &shard.InvalidError{Field: "revision", Reason: fmt.Sprintf("is %d, which is negative or larger than any revision", int64(r))}
	}
	return nil
}
