package replica

// A client's command is charged to the rates of its user and its keys (package internal/ratelimit) when the replica has admitted it.
// So an attempt that is denied, or that is sent on to another leader, costs nothing. A batch over several shards is charged once,
// by its coordinator: the commands that nodes send are free. That includes the calls of etcd's API, which package server/etcdapi charges.

import (
	"bytes"

	"github.com/kiloraft/kiloraft/internal/auth"
	"github.com/kiloraft/kiloraft/internal/ratelimit"
	"github.com/kiloraft/kiloraft/shard"
)

// ExemptFromRates frees the stream's commands from all rates. It is called before the first Execute.
func (st *Stream) ExemptFromRates() { st.exempt = true }

// chargeRates admits a command to a shard with the given span, or returns its refusal. The reply that it returns also charges the
// response. st may be nil.
func (s *Store) chargeRates(st *Stream, span shard.Span, c *shard.Command, reply func(shard.Response)) (func(shard.Response), error) {
	if st == nil || st.trusted || st.exempt {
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
	paid, key, then, otherwise := charge, c.Key, c.Then, c.Else
	return func(p shard.Response) {
		if p.Result.Bytes() >= ratelimit.TokenBytes {
			executed := otherwise
			if p.Result.Found {
				executed = then
			}
			chargeResult(paid, &p.Result, key, executed)
		}
		reply(p)
	}, nil
}

// addCommand adds the cost of a command, and reports whether its result may have keys or values. What keeps leases and watches alive
// is free, and so is what a router needs to find a shard.
func addCommand(charge *ratelimit.Charge, rights *auth.Rights, span shard.Span, c *shard.Command) (reads bool) {
	switch c.Kind {
	case shard.KindPut, shard.KindDelete, shard.KindGet:
		addKeys(charge, c.Key, nil, len(c.Value))
		return c.Kind == shard.KindGet
	case shard.KindScan:
		addScan(charge, rights, span, c)
		return true
	case shard.KindDeleteRange:
		addKeys(charge, c.Start, c.End, 0)
	case shard.KindBatch:
		return addBatch(charge, c)
	case shard.KindGrant, shard.KindTimeToLive, shard.KindLeaseKeys, shard.KindListLeases:
		charge.Keyless()
	}
	return false
}

// addScan adds one page of a scan. A client cuts a range over several shards at their borders, and reads the parts at one revision
// (client/scan_pages.go). So a page at a revision that reaches a border may belong to a range as wide as the caller may read.
func addScan(charge *ratelimit.Charge, rights *auth.Rights, span shard.Span, c *shard.Command) {
	fromStart, toEnd := bytes.Compare(c.Start, span.Start) <= 0, bytes.Compare(c.End, span.End) >= 0
	if c.Revision == 0 || !fromStart && !toEnd {
		addKeys(charge, c.Start, c.End, 0)
		return
	}
	if !fromStart {
		span.Start = c.Start
	}
	if !toEnd {
		span.End = c.End
	}
	if !isUserKey(span.Start) {
		return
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

func addBatch(charge *ratelimit.Charge, c *shard.Command) (reads bool) {
	charge.List = ratelimit.Compares
	for i := range c.Compares {
		addKeys(charge, c.Compares[i].Key, c.Compares[i].End, len(c.Compares[i].Value))
	}
	for list, ops := range [...][]shard.BatchOp{ratelimit.Then: c.Then, ratelimit.Else: c.Else} {
		charge.List = ratelimit.List(list)
		for i := range ops {
			addKeys(charge, ops[i].Key, ops[i].End, len(ops[i].Value))
			reads = reads || !ops[i].IsWrite()
		}
	}
	return reads
}

// addKeys adds an operation on the full keys [start, end), or on start alone if end is nil.
func addKeys(charge *ratelimit.Charge, start, end []byte, valueBytes int) {
	switch {
	case !isUserKey(start):
	case end == nil:
		charge.Key(start[1:], valueBytes)
	default:
		charge.Range(start[1:], userEnd(end))
	}
}

func isUserKey(key []byte) bool { return len(key) > 0 && key[0] == shard.UserKeyspace }

// userEnd returns the end of a span as a user key, or nil if that is the end of all user keys.
func userEnd(end []byte) []byte {
	if !isUserKey(end) {
		return nil
	}
	return end[1:]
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
