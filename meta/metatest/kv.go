package metatest

import (
	"bytes"
	"encoding/binary"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
)

// KV is a catalog.KV in memory. Commands take effect after half of Latency and answer after the
// other half.
type KV struct {
	Env     env.Env
	Latency time.Duration
	// PageRows bounds the rows of a scan's page; 0: no bound.
	PageRows int
	// Fault, if set, returns an error for a command, or nil, before it takes effect. applied
	// makes the command take effect although its caller gets the error: its answer is lost.
	Fault func(cmd *shard.Command) (err error, applied bool)
	// BeforeApply, if set, runs just before a command takes effect.
	BeforeApply func(cmd *shard.Command)

	Commands       int // that took effect or failed
	Reads          int
	Writes         int
	Outstanding    int // commands without an answer yet
	OutstandingMax int

	records map[string][]byte
	queue   env.Queue
}

// NewKV returns a KV without records.
func NewKV(e env.Env, latency time.Duration) *KV {
	return &KV{Env: e, Latency: latency, records: map[string][]byte{}, queue: e.NewQueue("kv")}
}

// Put, Get and Delete change or return a record at once, without a command.
func (k *KV) Put(key, value []byte) { k.records[string(key)] = bytes.Clone(value) }
func (k *KV) Get(key []byte) []byte { return k.records[string(key)] }
func (k *KV) Delete(key []byte)     { delete(k.records, string(key)) }
func (k *KV) Len() int              { return len(k.records) }
func (k *KV) Has(key []byte) bool   { _, ok := k.records[string(key)]; return ok }
func (k *KV) after(step func())     { k.Env.AfterFunc(k.Latency/2, k.queue, step) }
func (k *KV) sorted() (keys []string) {
	for key := range k.records { //order-free: sorted below
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return keys
}

// Do implements catalog.KV.
func (k *KV) Do(cmd shard.Command, timeout time.Duration, done func(shard.Result, error)) func() {
	k.Outstanding++
	k.OutstandingMax = max(k.OutstandingMax, k.Outstanding)
	k.after(func() {
		if k.BeforeApply != nil {
			k.BeforeApply(&cmd)
		}
		k.Commands++
		var res shard.Result
		err := cmd.Check()
		applied := err == nil
		if err == nil && k.Fault != nil {
			err, applied = k.Fault(&cmd)
			applied = applied || err == nil
		}
		if applied {
			res = k.apply(&cmd)
		}
		k.after(func() {
			k.Outstanding--
			if err != nil {
				res = shard.Result{}
			}
			done(res, err)
		})
	})
	return func() {}
}

func (k *KV) apply(cmd *shard.Command) (res shard.Result) {
	if cmd.Kind.IsWrite() {
		k.Writes++
	} else {
		k.Reads++
	}
	old, present := k.records[string(cmd.Key)]
	switch cmd.Kind {
	case shard.KindGet:
		return shard.Result{Found: present, Value: bytes.Clone(old)}
	case shard.KindGetChanged:
		if bytes.HasPrefix(old, cmd.Expect) {
			old = cmd.Expect
		}
		return shard.Result{Found: present, Value: bytes.Clone(old)}
	case shard.KindPut:
		k.Put(cmd.Key, cmd.Value)
	case shard.KindDelete:
		k.Delete(cmd.Key)
	case shard.KindIncrement:
		var n uint64
		if present {
			n = binary.BigEndian.Uint64(old)
		}
		value := binary.BigEndian.AppendUint64(nil, n+cmd.Delta)
		k.Put(cmd.Key, value)
		return shard.Result{Value: value}
	case shard.KindCompareAndPut:
		holds := present && bytes.Equal(old, cmd.Expect)
		if cmd.ExpectAbsent {
			holds = !present
		}
		if !holds {
			return shard.Result{Value: bytes.Clone(old)}
		}
		if cmd.Delete {
			k.Delete(cmd.Key)
		} else {
			k.Put(cmd.Key, cmd.Value)
		}
		return shard.Result{Found: true}
	case shard.KindScan:
		keys := k.sorted()
		if cmd.Reverse {
			slices.Reverse(keys)
		}
		for _, key := range keys {
			if cmd.Limit > 0 && uint64(len(res.Rows)) == cmd.Limit {
				break
			}
			if key < string(cmd.Start) || key >= string(cmd.End) {
				continue
			}
			if k.PageRows > 0 && len(res.Rows) == k.PageRows {
				res.Resume = []byte(key)
				break
			}
			res.Rows = append(res.Rows, shard.Row{Key: []byte(key), Value: bytes.Clone(k.records[key])})
		}
	}
	return res
}
