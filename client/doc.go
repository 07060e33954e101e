// Package client is the Go client of a Kiloraft cluster.
//
//	c, err := client.Open(ctx, client.Options{Endpoints: []string{"127.0.0.1:7400"}})
//	if err != nil { … }
//	defer c.Close()
//	revision, err := c.Put(ctx, []byte("key"), []byte("value"))
//	kv, err := c.Get(ctx, []byte("key"))
//	for kv, err := range c.Scan(ctx, client.ScanOptions{Start: start, End: end}) { … }
//
// A Client is safe for concurrent use, and made for many concurrent callers: their operations
// share one stream per node. Close it when done.
//
// Give contexts a deadline, or set Options.Timeout. Without either a call waits until the cluster can serve it. One
// that runs out of time fails with a GaveUpError, which says what it has waited for.
//
// # Reads
//
// Get returns the latest value, including every write that was acknowledged before the call. Scan
// reads one revision from end to end. AtRevision and ScanOptions.Revision read older states, as
// far back as the cluster's retention; any replica may serve these (AnyReplica). Stale and
// ScanOptions.Stale read what the nearest replica has, also without a majority, and report its revision.
// List returns one level of keys below a prefix, like the entries of a folder.
//
// # Writes
//
// Each write takes effect once, however often the client has to send it.
// If an answer is lost and no later attempt can find out more, the call ends with
// ErrUndetermined.
//
// Put, Delete, CompareAndSwap, DeleteRange, Batch and Transact are atomic, in whichever shards their keys are. A deleted
// range may have any size. MultiPut is not atomic.
//
// Transact runs a function that reads and writes keys one after the other, and commits all of it at once, or
// calls the function again if other writes came between. It makes a Batch of what the function did:
//
//	_, err := c.Transact(ctx, func(tx *client.Tx) error {
//		kv, err := tx.Get(key)
//		if err != nil {
//			return err
//		}
//		return tx.Put(key, next(kv.Value))
//	})
//
// Begin, Tx.Commit and Tx.Rollback are the single steps of that loop. A slow function on busy keys calls
// Tx.ReserveOnConflict, so that other writers wait for it.
//
// Append and Tx.Append write keys that sort in the order of their commits, for outboxes and change logs.
//
// A program that must know the outcome of a write after a restart of its own chooses the
// operation itself (WithOperation).
//
// # Leases
//
// A key that is put WithLease is deleted when the lease ends. NewSession returns a lease that the
// client keeps alive, and that reports its loss. Grant, KeepAlive and Revoke are the single steps.
// A key that is put WithTTL expires after that time, and needs no lease of its own.
//
// # Watches, locks and elections
//
// Watch delivers every change of a key or a range once, in order of revision. Session.Lock acquires a fair lock
// with a fencing token. Session.Campaign wins an election, whose outcome Leader and ObserveLeader report.
//
// # Namespaces
//
// WithPrefix returns a client whose calls all stay below a prefix, and whose keys lack it.
//
// # Errors
//
// Methods return an *OpError that wraps the reason, which errors.Is and errors.As find. A call
// has failed for good by then: the client itself follows moved leaders and split shards, and
// backs off from busy nodes. It ends calls with ErrBusy only if more than 1,000,000 operations or
// 256 MiB are outstanding.
//
// # Metrics and traces
//
// Options.OnCall gets the context, name, duration, attempts and error of each call. Options.TraceParent passes a call's
// span on to the nodes.
//
// # Certificates
//
// With Options.CertsDir connections are mutual TLS. The folder holds a client certificate, as
// `kiloraft cert create-client` makes it; nodes must show a node certificate for the host that was
// dialled. Options.TLS takes certificates that are not files. Without either, connections are in plaintext, and only
// to loopback addresses.
//
// Members of `kiloraft etcd` serve this client on their peer addresses, and to a holder of a member's credentials. Each
// member logs the values for Endpoints and CertsDir when it starts.
//
// # Users
//
// While the cluster's authentication is on, the client acts as Options.User, or else as the user with its certificate's common
// name. It logs in when it needs to, and again when its token has ended. While authentication is off, the user is ignored.
//
// A call without the permission fails at once with ErrDenied, and a wrong password with ErrLoginFailed. A revocation holds for
// open watches, too. A range is checked shard by shard. So a Scan that reaches beyond the user's permissions may return
// the rows within them before it fails. A DeleteRange then removes nothing.
//
// # Load balancers
//
// The client connects to each node at the address that the node advertises. If that fails, the node behind an endpoint
// relays the connection, so an endpoint may be a load balancer or a forwarded port. The nodes' certificates must then name
// the endpoint's host, too.
//
// # Packages
//
// The packages below this one serve Kiloraft's own programs, and may change in any release.
//
//	login        makes gRPC calls as a user with a password
//	keyhistory   lists the versions of a key in an older cluster
//	leasedkey    tells locks and sessions from data with a time to live
//	clienttest   a suite of tests of what this package promises
package client
