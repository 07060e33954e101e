package replica

import (
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// permit refuses a command that the caller of an untrusted stream may not send. st may be nil.
//
// # The simple case
//
// No client may send what only nodes send (permitClient), or use the session of a node (permitSession). Beyond that, a
// user needs the right to each key that the command names (authorize).
//
// # What breaks
//
// It may seem enough to check what a command writes when it is executed. But a refusal would then tell the user about
// the keys. For example, a user who may only write /a sends "if /secret is 1, put /a, else put /b", and learns from the
// answer whether /secret is 1.
//
// # The rule
//
// A command is checked after it was decoded, and before its shard is looked up. The check covers the compares and both
// lists (walk). So a refusal depends on the command and the policy alone, and says nothing about keys. What is checked
// is the decoded command that is executed. A kind that walk does not list needs root.
func (s *Store) permit(st *Stream, c *shard.Command) error {
	err := permitClient(c)
	if err == nil {
		err = s.permitSession(c.Op.Session)
	}
	permitted := err == nil
	if permitted {
		err = authorize(st.rights(), c)
	}
	if denied, ok := err.(*shard.DeniedError); ok && st != nil && st.caller != nil {
		if permitted {
			denied = withBounds(st.rights(), c, denied)
		}
		st.caller.Refused(c.Kind, denied)
	}
	return err
}

// publicRecords are the parts of the system keyspace that a client's router needs.
var publicRecords = []shard.Span{router.DirectorySpan(), router.NodeSpan()}

// permitClient refuses a command that only nodes may send. The command has passed its Check, which keeps batches, compares,
// watches and delete-ranges out of the system keyspace.
func permitClient(c *shard.Command) error {
	switch {
	case c.System() && c.Kind.IsWrite():
		return &shard.InvalidError{Field: "key", Reason: "is in the system keyspace, which only nodes write"}
	case readsPrivateRecords(c):
		return &shard.DeniedError{Reason: "only nodes read the system keyspace, except for its records of shards and nodes"}
	case c.Kind.Sender() != shard.SenderClient:
		if c.Kind.IsAboutLeases() {
			return &shard.InvalidError{Field: "command", Reason: "is a question about leases that only nodes ask"}
		}
		return &shard.InvalidError{Field: "command", Reason: "is of a kind that only nodes send"}
	case c.Kind.IsAboutLeases() && c.Leases.User != "":
		return &shard.InvalidError{Field: "command", Reason: "names a user, which only nodes do"}
	case c.Kind == shard.KindBatch && c.DeletesLeased():
		return shard.InputBatch.Invalidf("has an operation of a kind that only nodes send")
	case c.Kind == shard.KindAllocate && c.Limit > 1:
		return &shard.InvalidError{Field: "allocation", Reason: "is of more than one revision, which only nodes request"}
	}
	return nil
}

// permitSession refuses a client's operation under the session of a node that has a stream here. The node's retry would take it
// for its own first attempt. The stream's session cannot be required instead: clients pass operations on to each other.
func (s *Store) permitSession(session shard.Session) error {
	if s.sessions.isOfNode(session) {
		return &shard.DeniedError{Reason: "the operation's ID has the session of a node; use an ID that a client has made"}
	}
	return nil
}

// readsPrivateRecords looks at the whole range of a scan. Command.System would not do: a reverse scan is routed by its end, and the
// end of the system keyspace is the start of the user keyspace.
func readsPrivateRecords(c *shard.Command) bool {
	switch c.Kind {
	case shard.KindGet:
		return c.Key[0] != shard.UserKeyspace && !slices.ContainsFunc(publicRecords, c.Within)
	case shard.KindScan:
		return c.Start[0] != shard.UserKeyspace && !slices.ContainsFunc(publicRecords, c.Within)
	}
	return false
}

// Caller is who sends the commands of a client's stream. Its methods are called concurrently, and must not block. If it
// also is a policyseq.Caller, its writes are checked again once they have their revisions (policy.go).
type Caller interface {
	// Rights returns what the caller may do. They may grow. If the caller loses a right, the stream gets no more commands.
	Rights() *auth.Rights
	// Admitted reports whether the stream may go on: its caller has lost no right.
	Admitted() bool
	// IsOperator reports whether the caller is an admin, or a user with the role root.
	IsOperator() bool
	// Refused is told of each command that is denied.
	Refused(kind shard.Kind, err *shard.DeniedError)
	// Compacted is told the outcome of each compaction that the caller may ask for.
	Compacted(revision shard.Revision, err error)
}

// rights returns what the stream's caller may do. A nil stream stands for the node's own calls of Store.Execute.
func (st *Stream) rights() *auth.Rights {
	if st == nil || st.caller == nil {
		return auth.Unrestricted
	}
	return st.caller.Rights()
}

// reportCompaction returns a reply that also tells the stream's caller, if the command is its compaction.
func (st *Stream) reportCompaction(c *shard.Command, reply func(shard.Response)) func(shard.Response) {
	if st == nil || st.caller == nil || c.Kind != shard.KindCompact {
		return reply
	}
	revision := c.Revision
	return func(p shard.Response) {
		st.caller.Compacted(revision, p.Err)
		reply(p)
	}
}

// authorize returns a DeniedError unless the rights allow a command, which has passed its Check and permitClient.
func authorize(rights *auth.Rights, c *shard.Command) error {
	return requireAll(rights, c, requirePiece)
}

// withBounds returns the refusal of a command with the bounds of its range, for the audit log.
func withBounds(rights *auth.Rights, c *shard.Command, denied *shard.DeniedError) *shard.DeniedError {
	if bounded, ok := requireAll(rights, c, Require).(*shard.DeniedError); ok {
		return bounded
	}
	return denied
}

// requirePiece is Require for an operation that a router may have cut at the boundaries of shards. The bounds of its
// range may be other users' keys, so the error leaves them out.
func requirePiece(rights *auth.Rights, o auth.Operation) error {
	switch {
	case !o.IsRange:
		return Require(rights, o)
	case rights.Permits(o):
		return nil
	}
	return lacks(rights, o.Access, "all keys in the range")
}

func requireAll(rights *auth.Rights, c *shard.Command, require func(*auth.Rights, auth.Operation) error) error {
	if rights.IsRoot() {
		return nil
	}
	var err error
	forUsers := walk(c, func(o auth.Operation) {
		if err == nil {
			err = require(rights, o)
		}
	})
	if !forUsers {
		return RequireRoot(rights, c.Kind.Name())
	}
	return err
}

// Require returns a DeniedError unless the rights permit an operation. The error quotes the operation's keys.
func Require(rights *auth.Rights, o auth.Operation) error {
	switch {
	case rights.Permits(o):
		return nil
	case !o.IsRange:
		return lacks(rights, o.Access, "key "+quoteKey(o.Key))
	case o.End != nil:
		return lacks(rights, o.Access, fmt.Sprintf("all keys in [%s, %s)", quoteKey(o.Key), quoteKey(o.End)))
	case len(o.Key) > 0:
		return lacks(rights, o.Access, "all keys from "+quoteKey(o.Key)+" on")
	}
	return lacks(rights, o.Access, "all keys")
}

// RequireRoot returns a DeniedError that names the action, unless the rights are root's.
func RequireRoot(rights *auth.Rights, action string) error {
	if rights.IsRoot() {
		return nil
	}
	return &shard.DeniedError{Reason: fmt.Sprintf("user %q lacks the role root, which %s needs", rights.User(), action)}
}

func lacks(rights *auth.Rights, access auth.Access, keys string) error {
	verb := [...]string{auth.Read: "read", auth.Write: "write", auth.ReadWrite: "read and write"}[access]
	return &shard.DeniedError{Reason: fmt.Sprintf("user %q has no permission to %s %s", rights.User(), verb, keys)}
}

func quoteKey(key []byte) string {
	const charactersMax = 64
	return `"` + shard.AbbreviateUserKey(key, charactersMax) + `"`
}

// walk visits all that a client's command could do to user keys, whichever list of a batch is executed. It returns
// false if the command needs root, as one that is not listed does. The command has passed its Check and permitClient.
func walk(c *shard.Command, visit func(auth.Operation)) (forUsers bool) {
	switch c.Kind {
	case shard.KindGet, shard.KindHistory:
		if c.Key[0] != shard.SystemKeyspace { // otherwise a public record
			visit(onKeys(auth.Read, c.Key, nil, 0))
		}
	case shard.KindScan:
		if c.Start[0] != shard.SystemKeyspace {
			visit(onKeys(auth.Read, c.Start, c.End, 0))
		}
	case shard.KindWatch:
		visit(onKeys(auth.Read, c.Start, c.End, 0))
	case shard.KindPut, shard.KindDelete:
		visit(onKeys(auth.Write, c.Key, nil, len(c.Value)))
	case shard.KindDeleteRange:
		visit(onKeys(auth.ReadWrite, c.Start, c.End, 0)) // Result.Resume is a key of the range
	case shard.KindReserve: // or a reader could hold up writers
		keys := c.ReservedKeys()
		visit(onKeys(auth.Write, keys.Start, keys.End, 0))
	case shard.KindBatch:
		for i := range c.Compares {
			x := &c.Compares[i]
			visit(onKeys(auth.Read, x.Key, x.End, len(x.Value)).In(auth.Compares))
		}
		walkList(c.Then, auth.Then, visit)
		walkList(c.Else, auth.Else, visit)
	case shard.KindGrant, shard.KindTimeToLive, shard.KindLeaseKeys, shard.KindListLeases:
		visit(auth.Operation{}) // the lessor checks the user, because it knows owners and keys
	case shard.KindRevoke, shard.KindKeepAlive: // likewise, and these are free of rates
	case shard.KindWatchControl: // it reaches the subscriptions of its own stream only
	case shard.KindAllocate: // the newest revision, which every response carries
	default:
		return false
	}
	return true
}

func walkList(list []shard.BatchOp, branch auth.Branch, visit func(auth.Operation)) {
	for i := range list {
		o, access := &list[i], auth.Read
		if o.Kind == shard.KindDeleteAll {
			access = auth.ReadWrite // its caller counts the keys afterwards, when a refusal would come too late
		} else if o.Kind == shard.KindAdd {
			access = auth.ReadWrite // the sum and the failure tell the value
		} else if o.IsWrite() {
			access = auth.Write
		}
		visited := onKeys(access, o.Key, o.End, len(o.Value))
		if o.Kind == shard.KindAppend {
			visited.ValueBytes = len(o.Key) + len(o.Suffix) + len(o.Value)
		}
		visit(visited.In(branch))
	}
}

// onKeys takes the full keys [start, end) of the user keyspace, or start alone if end is nil.
func onKeys(access auth.Access, start, end []byte, valueBytes int) auth.Operation {
	if end == nil {
		return auth.OnKey(access, start[1:], valueBytes)
	}
	return auth.OnRange(access, start[1:], userEnd(end))
}

// userEnd returns the end of a span as a user key, or nil if that is the end of all user keys.
func userEnd(end []byte) []byte {
	if len(end) == 0 || end[0] != shard.UserKeyspace {
		return nil
	}
	return end[1:]
}
