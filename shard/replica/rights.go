package replica

// A user's command is checked against the user's rights after it was decoded, and before its shard is looked up. So a refusal
// depends on the command and the policy alone, and says nothing about keys. What is checked is the decoded command that is executed.

import (
	"fmt"

	"github.com/kiloraft/kiloraft/internal/auth"
	"github.com/kiloraft/kiloraft/shard"
)

// Caller is who sends the commands of a client's stream. Its methods are called concurrently, and must not block.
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
	if rights.IsRoot() {
		return nil
	}
	switch c.Kind {
	case shard.KindGet:
		if c.Key[0] == shard.SystemKeyspace {
			return nil // a public record
		}
		return requireKeys(rights, auth.Read, c.Key, nil)
	case shard.KindScan:
		if c.Start[0] == shard.SystemKeyspace {
			return nil // public records
		}
		return requireKeys(rights, auth.Read, c.Start, c.End)
	case shard.KindWatch:
		return requireKeys(rights, auth.Read, c.Start, c.End)
	case shard.KindPut, shard.KindDelete:
		return requireKeys(rights, auth.Write, c.Key, nil)
	case shard.KindDeleteRange:
		return requireKeys(rights, auth.ReadWrite, c.Start, c.End) // Result.Resume is a key of the range
	case shard.KindBatch:
		return authorizeBatch(rights, c)
	case shard.KindWatchControl:
		return nil // it reaches the subscriptions of its own stream only
	case shard.KindAllocate:
		return nil // the newest revision, which every response carries
	case shard.KindGrant, shard.KindRevoke, shard.KindKeepAlive, shard.KindTimeToLive, shard.KindLeaseKeys, shard.KindListLeases:
		return nil // the lessor checks the user, because it knows owners and keys
	}
	return RequireRoot(rights, c.Kind.Name())
}

// authorizeBatch checks both lists, because which of them is executed depends on keys.
func authorizeBatch(rights *auth.Rights, c *shard.Command) error {
	for i := range c.Compares {
		if err := requireKeys(rights, auth.Read, c.Compares[i].Key, c.Compares[i].End); err != nil {
			return err
		}
	}
	for _, ops := range [...][]shard.BatchOp{c.Then, c.Else} {
		for i := range ops {
			if err := requireKeys(rights, accessOf(&ops[i]), ops[i].Key, ops[i].End); err != nil {
				return err
			}
		}
	}
	return nil
}

// accessOf returns the access that an operation of a batch needs.
func accessOf(o *shard.BatchOp) auth.Access {
	switch {
	case o.Kind == shard.KindDeleteAll:
		return auth.ReadWrite // its caller counts the keys afterwards, when a refusal would come too late
	case o.IsWrite():
		return auth.Write
	}
	return auth.Read
}

// requireKeys checks the full keys [start, end) of the user keyspace, or start alone if end is nil.
func requireKeys(rights *auth.Rights, access auth.Access, start, end []byte) error {
	switch {
	case end == nil:
		return RequireKey(rights, access, start[1:])
	case end[0] != shard.UserKeyspace:
		return RequireRange(rights, access, start[1:], nil)
	}
	return RequireRange(rights, access, start[1:], end[1:])
}

// RequireKey returns a DeniedError unless the rights give access to a user key.
func RequireKey(rights *auth.Rights, access auth.Access, key []byte) error {
	if rights.AllowsKey(access, key) {
		return nil
	}
	return lacks(rights, access, "key "+quoteKey(key))
}

// RequireRange returns a DeniedError unless the rights give access to all user keys in [start, end). A nil end is unbounded.
func RequireRange(rights *auth.Rights, access auth.Access, start, end []byte) error {
	switch {
	case rights.Allows(access, start, end):
		return nil
	case end != nil:
		return lacks(rights, access, fmt.Sprintf("all keys in [%s, %s)", quoteKey(start), quoteKey(end)))
	case len(start) > 0:
		return lacks(rights, access, "all keys from "+quoteKey(start)+" on")
	}
	return lacks(rights, access, "all keys")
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
