package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

const (
	// groupKeys is the number of keys of a group. They lie in different shards. No operation uses keys of two groups.
	groupKeys = 4
	keyGroups = 6
)

func groupKey(group, i int) []byte { return fmt.Appendf(nil, "%cgroup-%d", i*256/groupKeys+1, group) }

// groupInput is a transaction on keys of a group.
type groupInput struct {
	group  int
	writes map[int]string
}

// groupOutput has what the transaction has read before it wrote.
type groupOutput struct {
	reads        map[int]string
	undetermined bool
}

// groupModel carries out the transactions on a group one after the other. An undetermined one takes effect if it
// comes where its reads are true. One that never takes effect comes after all others.
var groupModel = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byGroup := make([][]porcupine.Operation, keyGroups)
		for _, op := range history {
			g := op.Input.(groupInput).group
			byGroup[g] = append(byGroup[g], op)
		}
		return byGroup
	},
	Init: func() any { return [groupKeys]string{} },
	Step: func(state, input, output any) (bool, any) {
		values, out := state.([groupKeys]string), output.(groupOutput)
		for i, value := range out.reads {
			if values[i] != value {
				return out.undetermined, state
			}
		}
		for i, value := range input.(groupInput).writes {
			values[i] = value
		}
		return true, values
	},
}

// groupClients runs concurrent transactions and records their history.
type groupClients struct{ historyRecorder }

func (g *groupClients) run(id int) {
	rnd := rand.New(rand.NewPCG(uint64(id), 2))
	for n := 0; !g.stop.Load(); n++ {
		perform := g.appendToLists
		if rnd.IntN(3) == 0 {
			perform = g.readAndReplace
		}
		g.record(id, rnd.IntN(keyGroups), rnd.Perm(groupKeys), rnd.IntN(groupKeys), fmt.Sprintf("%d.%d ", id, n), perform)
	}
}

// record records a transaction that writes the first count keys of order.
func (g *groupClients) record(id, group int, order []int, count int, value string, perform func(ctx context.Context, in groupInput, order []int, value string) (map[int]string, error)) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	in := groupInput{group: group, writes: map[int]string{}}
	for _, i := range order[:count] {
		in.writes[i] = value
	}
	op := porcupine.Operation{ClientId: id, Input: in, Call: int64(time.Since(g.start))}
	reads, err := perform(ctx, in, order, value)
	op.Return = int64(time.Since(g.start))
	undetermined := errors.Is(err, client.ErrUndetermined)
	if err != nil && (!undetermined || count == 0) {
		return
	}
	op.Output = groupOutput{reads, undetermined}
	g.add(op, undetermined)
}

// appendToLists reads all keys, and appends to the values that are to be written.
func (g *groupClients) appendToLists(ctx context.Context, in groupInput, order []int, value string) (reads map[int]string, err error) {
	_, err = g.client.Transact(ctx, func(tx *client.Tx) error {
		reads = map[int]string{}
		for _, i := range order {
			kv, err := tx.Get(groupKey(in.group, i))
			if err != nil && !errors.Is(err, client.ErrNotFound) {
				return err
			}
			reads[i] = string(kv.Value)
		}
		for i := range in.writes {
			in.writes[i] = reads[i] + value
			if err := tx.Put(groupKey(in.group, i), []byte(in.writes[i])); err != nil {
				return err
			}
		}
		return nil
	})
	return reads, err
}

// readAndReplace reads all keys with the batch that replaces some of them.
func (g *groupClients) readAndReplace(ctx context.Context, in groupInput, order []int, value string) (map[int]string, error) {
	var b client.BatchRequest
	for _, i := range order {
		b.Then = append(b.Then, client.GetOp(groupKey(in.group, i)))
	}
	for i := range in.writes {
		b.Then = append(b.Then, client.PutOp(groupKey(in.group, i), []byte(value)))
	}
	res, err := g.client.Batch(ctx, b)
	if err != nil {
		return nil, err
	}
	reads := map[int]string{}
	for n, i := range order {
		reads[i] = string(res.Results[n].Value)
	}
	return reads, nil
}

// TestTransactionsAreStrictlySerializable runs transactions over several shards during kills and leader transfers.
func TestTransactionsAreStrictlySerializable(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 8)
	g := &groupClients{historyRecorder{client: c.client(), start: time.Now()}}
	for id := range 12 {
		g.wg.Go(func() { g.run(id) })
	}
	c.killAndTransfer(2)
	c.waitFor(time.Minute, "200 transactions", func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		return len(g.history) >= 200
	})
	g.stop.Store(true)
	g.wg.Wait()
	verdict, info := porcupine.CheckOperationsVerbose(groupModel, g.history, time.Minute)
	if verdict == porcupine.Ok {
		t.Logf("%d transactions, %d undetermined: serializable", len(g.history), g.undetermined)
		return
	}
	t.Errorf("%d transactions, %d undetermined: %v", len(g.history), g.undetermined, verdict)
	for group, orders := range info.PartialLinearizations() {
		longest := 0
		for _, order := range orders {
			longest = max(longest, len(order))
		}
		t.Logf("group %d: the longest order has %d transactions", group, longest)
	}
	slices.SortFunc(g.history, func(a, b porcupine.Operation) int { return int(a.Call - b.Call) })
	for _, op := range g.history {
		t.Logf("%d: %v to %v: %+v %+v", op.ClientId, time.Duration(op.Call), time.Duration(op.Return), op.Input, op.Output)
	}
}
