package replica

// A client's command is charged to the rates of its user and its keys (package internal/ratelimit) when the replica has admitted it.
// So an attempt that is denied, or that is sent on to another leader, costs nothing. A batch over several shards is charged once,
// by its coordinator: the commands that nodes send are free. That includes the calls of etcd's API, which package server/etcdapi charges.

import (
	"github.com/kiloraft/kiloraft/internal/ratelimit"
	"github.com/kiloraft/kiloraft/shard"
)

// ExemptFromRates frees the stream's commands from all rates. It is called before the first Execute.
func (st *Stream) ExemptFromRates() { st.exempt = true }

// chargeRates admits a command or returns its refusal. The reply that it returns also charges the response. st may be nil.
func (s *Store) chargeRates(st *Stream, c *shard.Command, reply func(shard.Response)) (func(shard.Response), error) {
	if st == nil || st.trusted || st.exempt {
		return reply, nil
	}
	charge, ok := s.cfg.Rates.Begin(st.user)
	if !ok {
		return reply, nil
	}
	reads := addCommand(&charge, c) && charge.Limited()
	if err := charge.Admit(); err != nil || !reads {
		return reply, err
	}
	key, then, otherwise := c.Key, c.Then, c.Else
	return func(p shard.Response) {
		if p.Result.Bytes() >= ratelimit.TokenBytes {
			executed := otherwise
			if p.Result.Found {
				executed = then
			}
			s.chargeResult(st.user, &p.Result, key, executed)
		}
		reply(p)
	}, nil
}

// addCommand adds the cost of a command, and reports whether its result may have keys or values. What keeps leases and watches alive
// is free, and so is what a router needs to find a shard.
func addCommand(charge *ratelimit.Charge, c *shard.Command) (reads bool) {
	switch c.Kind {
	case shard.KindPut, shard.KindDelete, shard.KindGet:
		addKeys(charge, c.Key, nil, len(c.Value))
		return c.Kind == shard.KindGet
	case shard.KindScan, shard.KindDeleteRange:
		addKeys(charge, c.Start, c.End, 0)
		return c.Kind == shard.KindScan
	case shard.KindBatch:
		return addBatch(charge, c)
	case shard.KindGrant, shard.KindTimeToLive, shard.KindLeaseKeys, shard.KindListLeases:
		charge.Keyless()
	}
	return false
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
	case len(start) == 0 || start[0] != shard.UserKeyspace:
	case end == nil:
		charge.Key(start[1:], valueBytes)
	case len(end) == 0 || end[0] != shard.UserKeyspace:
		charge.Range(start[1:], nil)
	default:
		charge.Range(start[1:], end[1:])
	}
}

// chargeResult charges what a get of key, a scan, or the executed list of a batch has read.
func (s *Store) chargeResult(user string, result *shard.Result, key []byte, executed []shard.BatchOp) {
	charge, ok := s.cfg.Rates.Begin(user)
	if !ok {
		return
	}
	addResult(&charge, result, key)
	for i := range min(len(result.Results), len(executed)) {
		addResult(&charge, &result.Results[i], executed[i].Key)
	}
	charge.Settle()
}

func addResult(charge *ratelimit.Charge, result *shard.Result, key []byte) {
	if len(key) > 0 && len(result.Value) > 0 {
		charge.Bytes(key[1:], len(result.Value))
	}
	for i := range result.Rows {
		row := &result.Rows[i]
		charge.Bytes(row.Key[1:], len(row.Key)-1+len(row.Value))
	}
}
