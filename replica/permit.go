package replica

import (
	"slices"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// publicRecords are the parts of the system keyspace that a client's router needs.
var publicRecords = []shard.Span{router.DirectorySpan(), router.NodeSpan()}

// permit refuses a command that the caller of an untrusted stream may not send. st may be nil.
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
