package standbykeeper

import (
	"bytes"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/replica/lessor"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

// Cluster sends commands as a node. After an error any of them may still take effect.
type Cluster interface {
	// Do sends commands at the same time, and returns their results in order.
	Do(commands ...shard.Command) ([]shard.Result, error)
	// Locate is router.Router.Locate.
	Locate(keys []shard.KeyRange) ([]shard.Span, error)
}

var (
	errUnsettled = errors.New("the change needs a settled record")
	errChanged   = errors.New("the record has changed")
)

// keeper has the record as it was last read or written.
type keeper struct {
	cluster Cluster
	record  *pb.Record
	stored  []byte

	// Neither a sealed piece nor the rows of a deposit change, so the last ones need not be read again.
	loaded    *loadedPiece
	deposited []shard.Command
}

// Read returns the record.
func Read(cluster Cluster) (*pb.Record, error) {
	k := keeper{cluster: cluster}
	err := k.read()
	return k.record, err
}

// Settle finishes what the record has begun, and returns it.
func Settle(cluster Cluster) (*pb.Record, error) {
	k := keeper{cluster: cluster}
	err := k.read()
	if err == nil {
		err = k.settle()
	}
	if err == nil && Serves(k.record) && k.record.Source != nil { // a recovered shard may have missed the promotion
		err = k.assignAll(k.assignment())
	}
	return k.record, err
}

// update changes the record and settles it. The result has the sequence number of this change, so its caller notices
// any later one.
func update(cluster Cluster, edit func(*change) error) (*pb.Record, error) {
	k := keeper{cluster: cluster}
	err := k.read()
	for err == nil {
		c := change{Record: proto.CloneOf(k.record)}
		if err = edit(&c); err == nil {
			err = k.write(c)
		}
		switch err {
		case errChanged:
			err = k.read()
		case errUnsettled:
			err = k.settle()
		case nil:
			if c.settleLater {
				return k.record, nil
			}
			if err := k.settle(); err != nil {
				return nil, err
			}
			if k.record.Sequence != c.Sequence {
				return nil, shard.ErrConflict
			}
			return k.record, nil
		}
	}
	return nil, err
}

func (k *keeper) do(c shard.Command) (shard.Result, error) {
	results, err := k.cluster.Do(c)
	if err != nil {
		return shard.Result{}, err
	}
	return results[0], nil
}

func (k *keeper) read() error {
	res, err := k.do(shard.Command{Kind: shard.KindGet, Key: RecordKey()})
	if err == nil {
		k.stored = res.Value
		k.record, err = Decode(res.Value)
	}
	return err
}

func (k *keeper) write(c change) error {
	c.Version++
	value, err := proto.Marshal(c.Record)
	if err != nil {
		return err
	}
	if len(c.deposits) > 0 {
		if _, err := k.cluster.Do(c.deposits...); err != nil {
			return err
		}
		k.deposited = c.deposits
	}
	if err := k.writeIfUnchanged(role.AppendWrite(c.writes, RecordKey(), value)); err != nil {
		return err
	}
	k.record, k.stored = c.Record, value
	return nil
}

func (k *keeper) writeIfUnchanged(writes []byte) error {
	res, err := k.do(shard.Command{Kind: role.KindWriteIf, Key: RecordKey(), Expect: k.stored, Value: writes})
	if err == nil && !res.Found {
		return errChanged
	}
	return err
}

func (k *keeper) settle() error {
	for !IsSettled(k.record) {
		c := change{Record: proto.CloneOf(k.record)}
		err := k.step(&c)
		if err == nil {
			err = k.write(c)
		}
		if err == errChanged {
			err = k.read()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// step does the next part of the record's work, and notes it in c.
func (k *keeper) step(c *change) error {
	switch {
	case c.Replayed < c.Sealed:
		c.Replayed++
		return k.sendPiece(c.Replayed-1, replayCommand)
	case c.AssignShards:
		c.AssignShards = false
		if err := k.assignShards(); err != nil || c.State != pb.State_SERVING {
			return err
		}
		return k.renewLeases()
	case c.AssignOracle:
		res, err := k.do(shard.Command{Kind: role.KindAssignOracle, Key: RecordKey(), Value: k.assignment().Encode()})
		if c.State == pb.State_FENCED {
			c.Target = &pb.Checkpoint{Revision: uint64(res.Revision)}
		}
		c.AssignOracle, c.Position = false, c.Target
		return err
	}
	c.writes = role.AppendWrite(nil, pieceKey(c.Dropped), nil)
	c.Dropped++
	piece, err := k.load(c.Dropped - 1)
	if err == nil && c.State != pb.State_COPYING {
		err = k.assignTouched(piece)
	}
	if err != nil {
		return err
	}
	return k.emptyDeposits(piece.storedPiece)
}

// assignTouched raises the last revision of the shards that have rows or deposits of a piece. Garbage collection needs
// that for both.
func (k *keeper) assignTouched(piece *loadedPiece) error {
	a := k.assignment()
	if piece.partial && a.Floor < uint64(piece.revision) { // a higher floor has just been assigned to all shards
		return k.assignAll(a)
	}
	touched := slices.Clone(piece.groups)
	for i, key := range piece.deposits {
		touched[i] = slices.Insert(slices.Clone(touched[i]), countBelow(touched[i], key), shard.Row{Key: key})
	}
	return k.sendRows(touched, func(rows []shard.Row) shard.Command { return assignCommand(rows[0].Key, a) })
}

func (k *keeper) assignment() role.Assignment {
	r := k.record
	current := role.Role{Number: r.RoleNumber, Mode: Mode(r), Floor: r.Floor}
	return role.Assignment{Role: current, Revision: max(r.Target.GetRevision(), r.Floor)}
}

func assignCommand(key []byte, a role.Assignment) shard.Command {
	return shard.Command{Kind: role.KindAssign, Key: key, Value: a.Encode()}
}

func replayCommand(rows []shard.Row) shard.Command {
	var encoded shard.RestoreRows
	for _, row := range rows {
		encoded = encoded.Append(row.Key[1:], row.Value, row.Revision, row.KeyMeta)
	}
	return shard.Command{Kind: role.KindReplay, Key: rows[0].Key, Value: encoded}
}

func (k *keeper) sendPiece(number uint64, command func([]shard.Row) shard.Command) error {
	piece, err := k.load(number)
	if err != nil {
		return err
	}
	return k.sendRows(piece.groups, command)
}

// sendRows sends each shard one command for its rows of each group. After a split it sends the rest again.
//
// A shard logs its whole command, also the rows that a split has taken from it. So no command mixes groups, or a route
// from before a pin would put pinned rows into the log of their neighbor.
func (k *keeper) sendRows(groups [][]shard.Row, command func([]shard.Row) shard.Command) error {
	for {
		var chunks [][]shard.Row
		for _, rows := range groups {
			divided, err := k.divide(rows)
			if err != nil {
				return err
			}
			chunks = append(chunks, divided...)
		}
		if len(chunks) == 0 {
			return nil
		}
		commands := make([]shard.Command, len(chunks))
		for i, chunk := range chunks {
			commands[i] = command(chunk)
		}
		results, err := k.cluster.Do(commands...)
		if err != nil {
			return err
		}
		groups = nil
		for i, chunk := range chunks {
			groups = append(groups, chunk[countBelow(chunk, results[i].Resume):])
		}
	}
}

// divide cuts rows at the borders that the router knows.
func (k *keeper) divide(rows []shard.Row) (chunks [][]shard.Row, err error) {
	if len(rows) == 0 {
		return nil, nil
	}
	keys := make([]shard.KeyRange, len(rows))
	for i, row := range rows {
		keys[i].Start = row.Key
	}
	spans, err := k.cluster.Locate(keys)
	for _, span := range spans {
		n := countBelow(rows, span.End)
		chunks, rows = append(chunks, rows[:n]), rows[n:]
	}
	return chunks, err
}

func countBelow(rows []shard.Row, key []byte) int {
	n, _ := slices.BinarySearchFunc(rows, key, func(r shard.Row, key []byte) int { return bytes.Compare(r.Key, key) })
	return n
}

// assignShards gives all shards the role. Nodes learn a new floor from the first shard that has it, and would then read
// the others within the gap in their history. So all stop reading first.
func (k *keeper) assignShards() error {
	if a := k.assignment(); a.Floor > k.record.Position.GetRevision() {
		a.Number, a.Mode = a.Number-1, role.Copying
		if err := k.assignAll(a); err != nil {
			return err
		}
	}
	return k.assignAll(k.assignment())
}

// assignAll returns when shards that cover all keys have the role.
func (k *keeper) assignAll(a role.Assignment) error {
	for rest := []shard.KeyRange{shard.KeyRange(shard.UserSpan())}; len(rest) > 0; {
		spans, err := k.cluster.Locate(rest)
		if err != nil {
			return err
		}
		commands := make([]shard.Command, len(spans))
		for i, span := range spans {
			commands[i] = assignCommand(span.Start, a)
		}
		results, err := k.cluster.Do(commands...)
		if err != nil {
			return err
		}
		rest = nil
		for i, span := range spans {
			if end := results[i].Resume; bytes.Compare(end, span.End) < 0 {
				rest = append(rest, shard.KeyRange{Start: end, End: span.End})
			}
		}
	}
	return nil
}

// renewLeases gives each lease its whole TTL. A former source has records that know nothing of the renewals since.
func (k *keeper) renewLeases() error {
	for first := shard.LeaseID(1); first != 0; {
		page, err := k.do(lessor.ScanGrants(first, shard.MaxLeaseID))
		if err != nil {
			return err
		}
		grants, next, err := lessor.DecodeAllGrants(page)
		if err != nil {
			return err
		}
		var writes []byte
		for i, g := range grants {
			put, err := g.Import()
			if err != nil {
				return err
			}
			if !bytes.Equal(put.Value, page.Rows[i].Value) {
				writes = role.AppendWrite(writes, put.Key, put.Value)
			}
		}
		if err := k.writeIfUnchanged(writes); err != nil {
			return err
		}
		first = next
	}
	return nil
}
