package routertest

import (
	"bytes"
	"maps"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// version is a version of a key.
type version struct {
	revision  shard.Revision
	op        shard.OpID
	tombstone bool // the version deletes the key
	lease     shard.LeaseID
	bytes     []byte
	// marker: the version changes nothing and records the outcome of an operation. It repeats the
	// value before it, which was written at valueRevision, if there is one.
	marker        bool
	valueRevision shard.Revision
}

// visible returns the version as readers see it.
func (v version) visible() version {
	if v.valueRevision != 0 {
		v.revision = v.valueRevision
	}
	return v
}

// read returns the value of a key at a revision.
func (c *Cluster) read(key string, revision shard.Revision) (version, bool) {
	versions := c.values[key]
	for i := len(versions) - 1; i >= 0; i-- {
		if v := versions[i]; v.revision <= revision {
			return v.visible(), !v.tombstone
		}
	}
	return version{}, false
}

// put adds a version. If it has no revision it gets the next one.
func (c *Cluster) put(key string, v version) {
	if v.revision == 0 {
		c.revision++
		v.revision = c.revision
	}
	if _, ok := c.values[key]; !ok {
		i, _ := slices.BinarySearch(c.keys, key)
		c.keys = slices.Insert(c.keys, i, key)
	}
	if key[0] == shard.SystemKeyspace {
		c.values[key] = []version{v}
		return
	}
	c.values[key] = append(c.values[key], v)
}

// write is one write of a command.
type write struct {
	key       string
	lease     shard.LeaseID
	bytes     []byte
	tombstone bool
}

// Apply executes a command without an answer. Answer uses it for an attempt whose answer is lost.
func (c *Cluster) Apply(cmd *shard.Command) { _, _ = c.execute(cmd) }

func (c *Cluster) execute(cmd *shard.Command) (shard.Result, error) {
	c.commands++
	if cmd.Kind.IsAboutLeases() {
		res, err := c.executeLeases(cmd)
		return shard.Result{Value: shard.AppendLeaseResult(nil, &res)}, err
	}
	if !cmd.Kind.IsWrite() {
		return c.executeRead(cmd), nil
	}
	if cmd.Retry && !cmd.System() {
		if cmd.StartRevision < c.GCThreshold {
			return shard.Result{}, &shard.OutcomeLostError{Reason: "it is older than the retention"}
		}
		if v, found := c.findAttempt(cmd); found {
			return c.repeatResult(cmd, v)
		}
	}
	res, writes := c.evaluate(cmd, c.revision)
	var size shard.BatchSize
	if size.Add(res.Results); size.Deleted > shard.DeleteRangeMax {
		return shard.Result{}, size.Refusal()
	}
	c.executed[cmd.Op]++
	c.revision++
	if slices.ContainsFunc(writes, c.namesDeadLease) {
		return shard.Result{}, shard.ErrLeaseNotFound
	}
	for _, w := range writes {
		c.put(w.key, version{revision: c.revision, op: cmd.Op, tombstone: w.tombstone, lease: w.lease, bytes: bytes.Clone(w.bytes)})
	}
	if (cmd.Retry || cmd.DeletesAll()) && len(writes) == 0 {
		c.leaveMarker(cmd)
	}
	setRevision(&res, cmd, c.revision, len(writes))
	if cmd.Kind == shard.KindBatch && !res.Found && len(writes) == 0 && !cmd.Retry && !cmd.DeletesAll() {
		res.ReadAt = c.revision // at which a compare fails; see client.BatchResult.FailedAt
	}
	return res, nil
}

// leaveMarker records the outcome of a command that wrote nothing, at a key that it could have
// written.
func (c *Cluster) leaveMarker(cmd *shard.Command) {
	if !cmd.MayWrite() {
		return
	}
	key := string(cmd.RoutingKey())
	v, found := c.read(key, shard.MaxRevision)
	marker := version{revision: c.revision, op: cmd.Op, tombstone: !found, marker: true}
	if found {
		marker.bytes, marker.valueRevision, marker.lease = v.bytes, v.revision, v.lease
	}
	c.put(key, marker)
}

// setRevision sets the revision of the writes in a result.
func setRevision(res *shard.Result, cmd *shard.Command, r shard.Revision, writes int) {
	if (writes == 0 && cmd.MayWrite() && !cmd.DeletesAll()) || shard.FailedAdd(res.Results) >= 0 {
		return
	}
	res.Revision = r
	executed := cmd.Then
	if !res.Found {
		executed = cmd.Else
	}
	for i := range res.Results {
		wrote := executed[i].IsWrite() && (executed[i].Kind != shard.KindDeleteRange || res.Results[i].Count > 0)
		if wrote && executed[i].Kind != shard.KindDeleteIfPresent { // that has ownRevision if it has deleted its key
			res.Results[i].Revision = r
		}
		if found := &res.Results[i]; found.Revision == ownRevision {
			found.Revision = r
		}
		for j := range res.Results[i].Rows {
			if row := &res.Results[i].Rows[j]; row.Revision == ownRevision {
				row.Revision = r
			}
		}
	}
}

// ownRevision stands for the revision of the command that is being evaluated.
const ownRevision = shard.MaxRevision

// findAttempt returns a version that an earlier attempt of a command wrote.
func (c *Cluster) findAttempt(cmd *shard.Command) (version, bool) {
	keys := []string{string(cmd.Key)}
	if cmd.Kind == shard.KindBatch || cmd.Kind == shard.KindDeleteRange {
		keys = nil
		for _, w := range cmd.WrittenKeys() {
			if w.End == nil {
				keys = append(keys, string(w.Start))
				continue
			}
			first, _ := slices.BinarySearch(c.keys, string(w.Start))
			end, _ := slices.BinarySearch(c.keys, string(w.End))
			keys = append(keys, c.keys[first:end]...)
		}
	}
	for _, key := range keys {
		for _, v := range c.values[key] {
			if v.op == cmd.Op && v.revision > cmd.StartRevision {
				return v, true
			}
		}
	}
	return version{}, false
}

// repeatResult returns the result of a command whose earlier attempt wrote v.
func (c *Cluster) repeatResult(cmd *shard.Command, v version) (shard.Result, error) {
	res, writes := c.evaluate(cmd, v.revision-1)
	if v.marker != (len(writes) == 0) || cmd.Kind == shard.KindPut && (v.tombstone || !bytes.Equal(v.bytes, cmd.Value)) || cmd.Kind == shard.KindDelete && !v.tombstone {
		return shard.Result{}, &shard.InvalidError{Field: "operation", Reason: "wrote something else before"}
	}
	setRevision(&res, cmd, v.revision, len(writes))
	return res, nil
}

// evaluate returns the result and the writes of a command on the state at a revision.
func (c *Cluster) evaluate(cmd *shard.Command, revision shard.Revision) (res shard.Result, writes []write) {
	switch cmd.Kind {
	case shard.KindPut:
		return res, []write{{key: string(cmd.Key), bytes: cmd.Value, lease: cmd.Lease}}
	case shard.KindDelete:
		return res, []write{{key: string(cmd.Key), tombstone: true}}
	case shard.KindDeleteRange:
		first, _ := slices.BinarySearch(c.keys, string(cmd.Start))
		end, _ := slices.BinarySearch(c.keys, string(cmd.End))
		for _, key := range c.keys[first:end] {
			if _, ok := c.read(key, revision); !ok {
				continue
			}
			if res.Count == cmd.Limit {
				res.Resume = append([]byte(writes[len(writes)-1].key), 0)
				break
			}
			writes = append(writes, write{key: key, tombstone: true})
			res.Count++
		}
		return res, writes
	case shard.KindBatch:
		return c.evaluateBatch(cmd, revision)
	}
	return res, nil
}

// writtenBetween returns nil, or a key of the compare's range that was written after its revision, and not after last.
func (c *Cluster) writtenBetween(x *shard.Compare, last shard.Revision) []byte {
	first, _ := slices.BinarySearch(c.keys, string(x.Key))
	end, _ := slices.BinarySearch(c.keys, string(x.End))
	isBetween := func(v version) bool { return v.revision > x.Revision && v.revision <= last && !v.marker }
	for _, key := range c.keys[first:end] {
		if slices.ContainsFunc(c.values[key], isBetween) {
			return []byte(key)
		}
	}
	return nil
}

func (c *Cluster) evaluateBatch(cmd *shard.Command, revision shard.Revision) (res shard.Result, writes []write) {
	res.Found = true
	for i := range cmd.Compares {
		x := &cmd.Compares[i]
		v, ok := c.read(string(x.Key), revision)
		key := x.Key
		switch {
		case x.Kind == shard.CompareUnchanged:
			key = c.writtenBetween(x, revision)
			ok = key == nil
		case ok:
			ok = x.Holds(shard.Row{Value: v.bytes, Revision: v.revision})
		default:
			ok = x.Holds(shard.Row{})
		}
		if res.Found && !ok {
			res.Found, res.FailedKey = false, bytes.Clone(key)
		}
	}
	executed := cmd.Then
	if !res.Found {
		executed = cmd.Else
	}
	// The operations before one are visible to it: the list runs on a copy, which is then discarded.
	own := Cluster{keys: slices.Clone(c.keys), values: maps.Clone(c.values)}
	for i := range executed {
		result, wrote := own.runOperation(&executed[i], revision)
		for _, w := range wrote {
			if versions, ok := own.values[w.key]; ok { // put adds the keys that are new
				own.values[w.key] = slices.Clip(versions)
			}
			own.put(w.key, version{revision: ownRevision, tombstone: w.tombstone, bytes: w.bytes})
		}
		res.Results = append(res.Results, result)
		writes = append(writes, wrote...)
	}
	if failed := shard.KeepOnlyFailedAdd(res.Results); failed {
		return res, nil
	}
	return res, writes
}

// runOperation runs an operation of a batch on the state at a revision and what the batch has written.
func (c *Cluster) runOperation(o *shard.BatchOp, revision shard.Revision) (res shard.Result, writes []write) {
	read := func(key string) (version, bool) {
		if versions := c.values[key]; len(versions) > 0 && versions[len(versions)-1].revision == ownRevision {
			v := versions[len(versions)-1]
			return v, !v.tombstone
		}
		return c.read(key, revision)
	}
	switch o.Kind {
	case shard.KindPut, shard.KindDelete:
		return res, []write{{key: string(o.Key), bytes: bytes.Clone(o.Value), lease: o.Lease, tombstone: o.Kind == shard.KindDelete}}
	case shard.KindAppend:
		key, _ := o.StampedKey(revision + 1)
		return res, []write{{key: string(key), bytes: bytes.Clone(o.Value), lease: o.Lease}}
	case shard.KindAdd:
		v, ok := read(string(o.Key))
		if !ok {
			v = version{lease: o.Lease}
		}
		sum, err := shard.AddToCounter(o.Key, v.bytes, ok, o.Delta)
		if err != nil {
			return shard.Result{AddFailed: true, Value: v.bytes}, nil
		}
		res = shard.Result{Found: true, Value: shard.FormatCounter(sum), Revision: ownRevision}
		return res, []write{{key: string(o.Key), bytes: res.Value, lease: v.lease}}
	case shard.KindDeleteIfPresent:
		if _, ok := read(string(o.Key)); ok {
			res.Revision, writes = ownRevision, []write{{key: string(o.Key), tombstone: true}}
		}
		return res, writes
	case shard.KindGet:
		if v, ok := read(string(o.Key)); ok {
			res = shard.Result{Found: true, Value: v.bytes, Revision: v.revision}
		}
		return res, nil
	}
	first, _ := slices.BinarySearch(c.keys, string(o.Key))
	end, _ := slices.BinarySearch(c.keys, string(o.End))
	keys := slices.Clone(c.keys[first:end])
	if o.Reverse {
		slices.Reverse(keys)
	}
	for _, key := range keys {
		v, ok := read(key)
		switch {
		case !ok, o.SkipsWritten && v.revision == ownRevision:
		case o.Kind == shard.KindDeleteAll:
			writes = append(writes, write{key: key, tombstone: true})
		case o.Kind == shard.KindDeleteRange:
			writes = append(writes, write{key: key, tombstone: true})
			res.Count++
		case o.Limit > 0 && uint64(len(res.Rows)) == o.Limit:
			res.Resume = []byte(key)
			return res, nil
		default:
			row := shard.Row{Key: []byte(key), Revision: v.revision}
			if !o.KeysOnly {
				row.Value = v.bytes
			}
			res.Rows = append(res.Rows, row)
		}
	}
	return res, writes
}

// executeRead executes a command that writes nothing.
func (c *Cluster) executeRead(cmd *shard.Command) shard.Result {
	revision := cmd.Revision
	if revision == 0 {
		revision = c.revision
	}
	switch cmd.Kind {
	case shard.KindGet:
		var res shard.Result
		if v, ok := c.read(string(cmd.Key), revision); ok {
			res = shard.Result{Found: true, Value: v.bytes, Revision: v.revision}
		}
		if cmd.KeysOnly {
			res.Value = nil
		}
		if cmd.Stale || cmd.AtNewest {
			res.ReadAt = revision
		}
		return res
	case shard.KindScan:
		res := c.scan(cmd, revision)
		if !cmd.System() {
			res.Revision = revision
		}
		return res
	case shard.KindHistory:
		return c.history(cmd, revision)
	case shard.KindAllocate:
		c.revision += shard.Revision(cmd.Limit)
		return shard.Revisions{Newest: c.revision}.Result(cmd.Limit)
	}
	return shard.Result{}
}

func (c *Cluster) history(cmd *shard.Command, revision shard.Revision) shard.Result {
	res := shard.Result{Revision: revision}
	for _, v := range slices.Backward(c.values[string(cmd.Key)]) {
		if v.revision > revision || v.marker {
			continue
		}
		if res.Found = len(res.Rows) > 0 && uint64(len(res.Rows)) == cmd.Limit; res.Found {
			return res
		}
		row := shard.Row{Key: cmd.Key, Revision: v.revision}
		if !v.tombstone {
			row.Value, row.KeyMeta = v.bytes, shard.KeyMeta{CreateRevision: v.revision, Version: 1}
		}
		res.Rows, res.Count = append(res.Rows, row), uint64(v.revision)
		if v.revision <= c.GCThreshold {
			return res
		}
	}
	res.Count = 0
	return res
}

func (c *Cluster) scan(cmd *shard.Command, revision shard.Revision) (res shard.Result) {
	first, _ := slices.BinarySearch(c.keys, string(cmd.Start))
	end, _ := slices.BinarySearch(c.keys, string(cmd.End))
	keys := slices.Clone(c.keys[first:end])
	if cmd.Reverse {
		slices.Reverse(keys)
	}
	rows, size := cmd.Limit, uint64(0)
	if rows == 0 {
		rows = shard.PageRowsMax
	}
	bytesMax := cmd.Bytes
	if bytesMax == 0 {
		bytesMax = shard.PageBytesMax
	}
	for _, k := range keys {
		v, ok := c.read(k, revision)
		if !ok {
			continue
		}
		if cmd.CountOnly {
			res.Count++
			continue
		}
		if uint64(len(res.Rows)) == rows || size >= bytesMax {
			res.Resume = []byte(k)
			if cmd.Reverse {
				res.Resume = append(res.Resume, 0)
			}
			break
		}
		row := shard.Row{Key: []byte(k), Revision: v.revision, KeyMeta: shard.KeyMeta{Lease: v.lease}}
		if !cmd.KeysOnly {
			row.Value = v.bytes
		}
		res.Rows = append(res.Rows, row)
		size += uint64(len(row.Key) + len(row.Value))
	}
	return res
}
