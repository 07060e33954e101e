package replica

import (
	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/shard"
)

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
