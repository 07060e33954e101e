package sim

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// MultiOp is a batch or a delete-range as its client saw it. For the checks it is turned into one
// Op for every key that it affects.
type MultiOp struct {
	Client  int
	Name    string   // unique in a run; see multiOpName
	Shard   shard.ID // of the first key
	Command shard.Command
	Result  shard.Result
	Call    int64
	Return  int64
	Outcome Outcome
	Time    time.Duration // simulated time of the call
}

func (c *MultiOp) String() string {
	what := fmt.Sprintf("delete [%q, %q) limit %d", c.Command.Start, c.Command.End, c.Command.Limit)
	if c.Command.Kind == shard.KindBatch {
		what = "batch if" + formatCompares(c.Command.Compares) + " then" + formatBatchOps(c.Command.Then) + " else" + formatBatchOps(c.Command.Else)
	}
	return fmt.Sprintf("[%d,%d] client %d %s: %s outcome=%d at=%v", c.Call, c.Return, c.Client, what, formatResult(&c.Result), c.Outcome, c.Time)
}

func formatCompares(cs []shard.Compare) (s string) {
	for i := range cs {
		s += fmt.Sprintf(" %q:%d/%q/%d", cs[i].Key, cs[i].Kind, trimPadding(string(cs[i].Value)), cs[i].Revision)
		if p := cs[i].Predicate; p != nil {
			s += fmt.Sprintf("/%04b/%d", p.Accepts, p.Number)
		}
	}
	return s
}

func formatBatchOps(ops []shard.BatchOp) (s string) {
	for i := range ops {
		if ops[i].End != nil {
			s += fmt.Sprintf(" %d [%q, %q)", ops[i].Kind, ops[i].Key, ops[i].End)
			continue
		}
		if ops[i].Kind == shard.KindAdd {
			s += fmt.Sprintf(" %q%+d", ops[i].Key, ops[i].Delta)
			continue
		}
		s += fmt.Sprintf(" %d %q=%q", ops[i].Kind, ops[i].Key, trimPadding(string(ops[i].Value)))
	}
	return s
}

// BeginMultiOp records the call of a batch or a delete-range.
func (h *History) BeginMultiOp(c *MultiOp) *MultiOp {
	c.Call = h.tick()
	c.Name = multiOpName(&c.Command)
	h.multiOps = append(h.multiOps, c)
	return c
}

// EndMultiOp records its return.
func (h *History) EndMultiOp(c *MultiOp, outcome Outcome) {
	c.Return = h.tick()
	c.Outcome = outcome
}

// singleKeyOps returns all operations in the order of their calls, with every MultiOp expanded
// into one Op per key. If its client does not know the outcome of a write, the logs decide.
func (h *History) singleKeyOps() []*Op {
	ops := make([]*Op, 0, len(h.ops))
	for _, o := range h.ops {
		ops = append(ops, h.resolvePut(o))
	}
	keys := h.keys()
	for _, c := range h.multiOps {
		if c.Command.Kind == shard.KindDeleteRange {
			ops = append(ops, h.rangeOps(c, keys)...)
		} else {
			ops = append(ops, h.batchOps(c, keys)...)
		}
	}
	slices.SortStableFunc(ops, func(a, b *Op) int { return int(a.Call - b.Call) })
	return ops
}

// resolvePut returns o with the revision that the logs have, if o is a put without a known
// outcome. A compare may have seen its value although no read did.
func (h *History) resolvePut(o *Op) *Op {
	if o.Kind != shard.KindPut || o.Outcome != pending && o.Outcome != undetermined {
		return o
	}
	e := h.loggedPuts[keyValue{o.Key, o.Value}]
	if e == nil {
		return o
	}
	resolved := *o
	resolved.Revision = e.revision
	return &resolved
}

// keys returns every key that an Op or a batch names.
func (h *History) keys() []string {
	var keys []string
	for _, o := range h.ops {
		keys = append(keys, o.Key)
	}
	for _, c := range h.multiOps {
		for _, ops := range [...][]shard.BatchOp{c.Command.Then, c.Command.Else} {
			for i := range ops {
				keys = append(keys, string(ops[i].Key))
			}
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

func (c *MultiOp) singleKeyOp(kind shard.Kind, key string) *Op {
	return &Op{Client: c.Client, Kind: kind, Shard: c.Shard, Key: key, Call: c.Call, Return: c.Return, Outcome: c.Outcome, Time: c.Time}
}

// rangeOps expands a delete-range: a delete for every key that it removed, and a get without a
// result for every other key that it covered.
func (h *History) rangeOps(c *MultiOp, keys []string) (ops []*Op) {
	var removed []string
	e := h.loggedMultiOps[c.Name]
	if e != nil {
		removed = e.removed
	}
	if c.Outcome == refused || c.Outcome != done && e == nil {
		return nil
	}
	for _, key := range removed {
		o := c.singleKeyOp(shard.KindDelete, key)
		o.Revision = e.revision
		ops = append(ops, o)
	}
	if c.Outcome != done {
		return ops
	}
	covered := shard.Span{Start: c.Command.Start, End: c.Command.End}
	if c.Result.Resume != nil {
		covered.End = c.Result.Resume
	}
	for _, key := range keys {
		if covered.Contains([]byte(key)) && !slices.Contains(removed, key) {
			ops = append(ops, c.singleKeyOp(shard.KindGet, key))
		}
	}
	return ops
}

// batchOps expands a batch. The branch that ran yields its reads and writes, with the compares
// that held. Each put of the other branch becomes a refused write. If an add has failed, no branch ran.
// Otherwise it counts as the put of its sum, which the model has checked.
func (h *History) batchOps(c *MultiOp, keys []string) (ops []*Op) {
	res, known := &c.Result, c.Outcome == done
	e := h.loggedMultiOps[c.Name]
	if e != nil && c.Outcome != refused {
		res, known = &e.result.Result, true
	}
	ran, idle := c.Command.Then, c.Command.Else
	if known && !res.Found {
		ran, idle = idle, ran
	}
	if c.addFailed() {
		ran, idle = nil, slices.Concat(ran, idle)
	}
	for i := range idle {
		if idle[i].Kind == shard.KindPut {
			o := c.singleKeyOp(shard.KindPut, string(idle[i].Key))
			o.Value = string(idle[i].Value)
			if known {
				o.Outcome = refused
			}
			ops = append(ops, o)
		}
	}
	ran = expandLargeDeletes(ran, keys)
	for i := range ran {
		o := c.singleKeyOp(ran[i].Kind, string(ran[i].Key))
		switch {
		case o.Kind == shard.KindPut:
			o.Value = string(ran[i].Value)
			if known {
				o.Revision = res.Revision + shard.Revision(ran[i].Offset)
			}
		case o.Kind == shard.KindScan, o.Kind == shard.KindAppend:
			continue // the model has checked it
		case !known:
			continue // an undetermined delete that is in no log did not happen
		case o.Kind == shard.KindAdd && e != nil:
			o.Kind, o.Value, o.Revision = shard.KindPut, e.changes[o.Key].value, res.Revision
		case o.Kind == shard.KindDelete:
			o.Revision = res.Revision + shard.Revision(ran[i].Offset)
		case o.Kind == shard.KindDeleteIfPresent && res.Results[i].Revision != 0:
			o.Kind, o.Revision = shard.KindDelete, res.Revision
		case o.Kind == shard.KindDeleteIfPresent:
			o.Kind = shard.KindGet // that has found nothing
		default:
			found := &res.Results[i]
			o.Found, o.Value, o.Revision = found.Found, string(found.Value), found.Revision
		}
		if known && res.Found {
			o.Compares = comparesOn(c.Command.Compares, o.Key)
		}
		ops = append(ops, o)
	}
	if known {
		ops = append(ops, c.compareOps(ran, res.Found)...)
	}
	return ops
}

// expandLargeDeletes returns a list with a delete of each key in the ranges of its large deletes instead of those. A key without a
// value may be deleted, too. Such a list has no gets, so the places of its operations do not matter.
func expandLargeDeletes(ops []shard.BatchOp, keys []string) []shard.BatchOp {
	expanded := slices.DeleteFunc(slices.Clone(ops), func(o shard.BatchOp) bool { return o.Kind == shard.KindDeleteAll })
	if len(expanded) == len(ops) {
		return ops
	}
	for _, key := range keys {
		if slices.ContainsFunc(ops, func(o shard.BatchOp) bool { return o.End == nil && string(o.Key) == key }) {
			continue // see shard.BatchOp.SkipsWritten
		}
		if slices.ContainsFunc(ops, func(o shard.BatchOp) bool { return o.Kind == shard.KindDeleteAll && spanOf(&o).Contains([]byte(key)) }) {
			expanded = append(expanded, shard.BatchOp{Kind: shard.KindDelete, Key: []byte(key)})
		}
	}
	return expanded
}

// compareOps returns the compares on keys that the branch which ran does not name. If the
// compares did not all hold, that says something about one key only if there was a single
// compare.
func (c *MultiOp) compareOps(ran []shard.BatchOp, held bool) (ops []*Op) {
	compares := c.Command.Compares
	for i := range compares {
		key := compares[i].Key
		named := slices.ContainsFunc(ran, func(o shard.BatchOp) bool { return bytes.Equal(o.Key, key) })
		if compares[i].Kind == shard.CompareUnchanged {
			continue // no single version shows it; the model has checked it
		}
		if held && !named || !held && len(compares) == 1 {
			o := c.singleKeyOp(shard.KindBatch, string(key))
			o.Compares, o.CompareFailed = compares[i:i+1], !held
			ops = append(ops, o)
		}
	}
	return ops
}

func comparesOn(compares []shard.Compare, key string) (cs []shard.Compare) {
	for i := range compares {
		if string(compares[i].Key) == key && compares[i].Kind != shard.CompareUnchanged {
			cs = append(cs, compares[i])
		}
	}
	return cs
}

// checkBatches rejects a batch whose result contradicts its compares. Where the branch that ran
// also reads a compared key, the read shows what the compare saw.
func (h *History) checkBatches() error {
	for _, c := range h.multiOps {
		if c.Outcome != done || c.Command.Kind != shard.KindBatch || c.addFailed() {
			continue
		}
		ran := c.Command.Then
		if !c.Result.Found {
			ran = c.Command.Else
		}
		if len(c.Result.Results) != len(ran) {
			return fmt.Errorf("a batch of %d operations has %d results: %v", len(ran), len(c.Result.Results), c)
		}
		met, unmet, unseen := 0, 0, 0
		for i := range c.Command.Compares {
			x := &c.Command.Compares[i]
			k := slices.IndexFunc(ran, func(o shard.BatchOp) bool { return o.Kind == shard.KindGet && bytes.Equal(o.Key, x.Key) })
			switch {
			case k < 0 || x.Kind == shard.CompareUnchanged:
				unseen++
			case compareHolds(x, version{revision: c.Result.Results[k].Revision, found: c.Result.Results[k].Found, value: string(c.Result.Results[k].Value)}):
				met++
			default:
				unmet++
			}
		}
		switch {
		case c.Result.Found && unmet > 0:
			return fmt.Errorf("a batch ran its Then branch although a compare did not hold: %v", c)
		case !c.Result.Found && unmet+unseen == 0:
			return fmt.Errorf("a batch ran its Else branch although all of %d compares held: %v", met, c)
		}
	}
	return nil
}
