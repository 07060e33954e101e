package replica

// A user's command is checked against the user's rights after it was decoded, and before its shard is looked up. So a refusal
// depends on the command and the policy alone, and says nothing about keys. What is checked is the decoded command that is executed.

import (
	"fmt"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/shard"
)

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
