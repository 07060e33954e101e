package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

type registerInput struct {
	key   string
	write bool
	value string // of a write; "" deletes the key
}

// register models each key as a register. Keys are independent, so porcupine checks the history
// of each by itself.
var register = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byKey := map[string][]porcupine.Operation{}
		for _, op := range history {
			k := op.Input.(registerInput).key
			byKey[k] = append(byKey[k], op)
		}
		return slices.Collect(maps.Values(byKey))
	},
	Init: func() any { return "" },
	Step: func(state, input, output any) (bool, any) {
		in := input.(registerInput)
		if in.write {
			return true, in.value
		}
		return output.(string) == state.(string), state
	},
}

// historyRecorder runs concurrent clients and records the history.
type historyRecorder struct {
	client *client.Client
	start  time.Time
	stop   atomic.Bool
	wg     sync.WaitGroup

	mu           sync.Mutex
	history      []porcupine.Operation
	undetermined int
}

func (r *historyRecorder) run(id int) {
	rnd := rand.New(rand.NewPCG(uint64(id), 1))
	for n := 0; !r.stop.Load(); n++ {
		in := registerInput{key: fmt.Sprintf("%c/register", 'a'+rnd.IntN(26))}
		if rnd.IntN(2) == 0 {
			in.write = true
			if rnd.IntN(10) > 0 {
				in.value = fmt.Sprintf("%d-%d", id, n)
			}
		}
		r.record(id, in)
	}
}

func (r *historyRecorder) record(id int, in registerInput) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	op := porcupine.Operation{ClientId: id, Input: in, Call: int64(time.Since(r.start))}
	err := r.perform(ctx, in, &op)
	op.Return = int64(time.Since(r.start))
	if err == nil || in.write { // a failed read adds no information
		r.add(op, err != nil)
	}
}

func (r *historyRecorder) add(op porcupine.Operation, undetermined bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if undetermined {
		// The write may take effect at any later time, or never. An operation that returns
		// after all others allows both.
		op.Return = math.MaxInt64
		r.undetermined++
	}
	r.history = append(r.history, op)
}

func (r *historyRecorder) perform(ctx context.Context, in registerInput, op *porcupine.Operation) (err error) {
	key := []byte(in.key)
	switch {
	case !in.write:
		var kv client.KeyValue
		kv, err = r.client.Get(ctx, key)
		if errors.Is(err, client.ErrNotFound) {
			err = nil
		}
		op.Output = string(kv.Value)
	case in.value == "":
		_, err = r.client.Delete(ctx, key)
	default:
		_, err = r.client.Put(ctx, key, []byte(in.value))
	}
	return err
}

// killAndTransfer kills one node after the other, and transfers leaders of a cluster with three nodes and eight
// shards.
func (c *cluster) killAndTransfer(rounds int) {
	rnd := rand.New(rand.NewPCG(7, 7))
	for round := range rounds {
		for range 6 {
			// A transfer may be refused while a node is catching up. The tests are about
			// histories, not about transfers.
			c.run("shard", "transfer-leader", fmt.Sprint(2+rnd.IntN(8)), "--to", fmt.Sprint(1+rnd.IntN(3)))
		}
		victim := c.Nodes[round%len(c.Nodes)]
		victim.Kill()
		time.Sleep(2 * time.Second)
		victim.start()
		c.waitHealthy()
	}
}

// TestHistoryIsLinearizable runs concurrent clients during kills and leader transfers, and
// checks the history of every key.
func TestHistoryIsLinearizable(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 8)
	r := &historyRecorder{client: c.client(), start: time.Now()}
	for id := range 12 {
		r.wg.Go(func() { r.run(id) })
	}
	c.killAndTransfer(3)
	r.stop.Store(true)
	r.wg.Wait()
	if len(r.history) < 2000 {
		t.Fatalf("only %d operations: the test needs more", len(r.history))
	}
	switch verdict := porcupine.CheckOperationsTimeout(register, r.history, 2*time.Minute); verdict {
	case porcupine.Ok:
		t.Logf("%d operations, %d undetermined: linearizable", len(r.history), r.undetermined)
	default:
		t.Fatalf("%d operations, %d undetermined: %v", len(r.history), r.undetermined, verdict)
	}
}
