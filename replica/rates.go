package replica

// A client's command is charged to the rates of its user and its keys (package access/ratelimit) when the replica has admitted it.
// So an attempt that is denied, or that is sent on to another leader, costs nothing. A batch over several shards is charged once,
// by its coordinator: the commands that nodes send are free. That includes the calls of etcd's API, which package etcdapi charges.

import (
	"bytes"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/ratelimit"
	"github.com/kiloraft/kiloraft/shard"
)

// ExemptFromRates frees the stream's commands from all rates, and lets them read what a client has compacted
// (Store.oldestFor). It is for backups and standbys, and is called before the first Execute.
func (st *Stream) ExemptFromRates() { st.exempt = true }

// isExempt leaves out the writes of a user who has only the privilege to back up.
func (st *Stream) isExempt(c *shard.Command) bool {
	return st.exempt && (!c.MayWrite() || st.caller == nil || st.caller.IsOperator())
}

// chargeRates admits a command to a shard with the given span, or returns its refusal. The reply that it returns also charges the
// response. Watches are free, and so is the end of a reservation, for which others wait. st may be nil.
func (s *Store) chargeRates(st *Stream, span shard.Span, encoded []byte, c *shard.Command,
	reply func(shard.Response)) (func(shard.Response), error) {
	if st == nil || st.trusted || st.isExempt(c) || c.Kind == shard.KindWatch || (c.Kind == shard.KindReserve && c.Cancel) {
		return reply, nil
	}
	charge, ok := s.cfg.Rates.Begin(st.user)
	if !ok {
		return reply, nil
	}
	charge.Operator = st.caller != nil && st.caller.IsOperator()
	reads := addCommand(&charge, st.rights(), span, c) && charge.Limited()
	if err := charge.Admit(); err != nil || !reads {
		return reply, err
	}
	paid := charge
	return func(p shard.Response) {
		if p.Result.Bytes() >= ratelimit.TokenBytes {
			var c shard.Command // no budget would count it, if it were kept until now
			mustDecode(encoded, &c)
			executed := c.Else
			if p.Result.Found {
				executed = c.Then
			}
			chargeResult(paid, &p.Result, c.Key, executed)
		}
		reply(p)
	}, nil
}

// addCommand adds the cost of a command, and reports whether its result may have keys or values.
func addCommand(charge *ratelimit.Charge, rights *auth.Rights, span shard.Span, c *shard.Command) (reads bool) {
	walk(c, func(o auth.Operation) {
		reads = reads || (o.Access == auth.Read && o.Branch != auth.Compares)
		if c.Kind == shard.KindScan {
			addScan(charge, rights, span, c)
		} else {
			charge.Add(o)
		}
	})
	return reads
}

// addScan adds one page of a scan. A client cuts a range over several shards at their borders, and reads the parts at one revision
// (client/scan_pages.go). So a page at a revision that reaches a border may belong to a range as wide as the caller may read.
func addScan(charge *ratelimit.Charge, rights *auth.Rights, span shard.Span, c *shard.Command) {
	fromStart, toEnd := bytes.Compare(c.Start, span.Start) <= 0, bytes.Compare(c.End, span.End) >= 0
	if c.Revision == 0 || !fromStart && !toEnd {
		charge.Add(onKeys(auth.Read, c.Start, c.End, 0))
		return
	}
	if !fromStart {
		span.Start = c.Start
	}
	if !toEnd {
		span.End = c.End
	}
	start := span.Start[1:]
	var widestStart, widestEnd []byte
	for widestStart, widestEnd = range rights.Readable() {
		if widestEnd == nil || bytes.Compare(start, widestEnd) < 0 {
			break
		}
	}
	charge.Page(start, userEnd(span.End), widestStart, widestEnd)
}

// chargeResult charges what a get of key, a scan, or the executed list of a batch has read.
func chargeResult(charge ratelimit.Charge, result *shard.Result, key []byte, executed []shard.BatchOp) {
	addResult(&charge, result, key)
	for i := range min(len(result.Results), len(executed)) {
		addResult(&charge, &result.Results[i], executed[i].Key)
	}
	charge.Settle()
}

func addResult(charge *ratelimit.Charge, result *shard.Result, key []byte) {
	if len(key) > 0 && len(result.Value) > 0 {
		charge.Returned(key[1:], len(result.Value))
	}
	for i := range result.Rows {
		row := &result.Rows[i]
		charge.Returned(row.Key[1:], len(row.Key)-1+len(row.Value))
	}
}
