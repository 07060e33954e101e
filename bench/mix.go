package bench

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// Op is a kind of operation. A report has the latency of each kind.
type Op uint8

// The kinds of operations.
const (
	OpGet             Op = iota
	OpPut                // overwrites one of Config.Keys
	OpInsert             // writes a key beyond Config.Keys
	OpScan               // reads rows, starting at a key
	OpReadModifyWrite    // a get and then a put of the same key, without a transaction
	OpTransfer           // see Transfer
	OpTxn                // see Txn
	opCount
)

// Mix has the weight of each kind of operation. Only the ratios of the weights matter.
type Mix [opCount]float64

// ReadPercent returns a mix of gets and puts.
func ReadPercent(gets float64) Mix { return Mix{OpGet: gets, OpPut: 100 - gets} }

var workloadMixes = map[Workload]Mix{
	Put: {OpPut: 1}, Get: {OpGet: 1}, Mixed: ReadPercent(50), Reads: ReadPercent(95), Scan: {OpScan: 1},
	Transfer: {OpTransfer: 1}, Txn: {OpTxn: 1}, Watch: {OpPut: 1},
}

func (c *Config) mix() Mix {
	if c.Mix != (Mix{}) {
		return c.Mix
	}
	return workloadMixes[c.Workload]
}

// Fractions returns the fraction of each kind of operation that the run has, by its name.
func (c *Config) Fractions() map[string]float64 {
	fractions, mix := map[string]float64{}, c.mix()
	for op, weight := range mix {
		if weight > 0 {
			fractions[c.opName(Op(op))] = weight / mix.sum()
		}
	}
	return fractions
}

// mixText returns "95% get, 5% put".
func (c *Config) mixText() string {
	var parts []string
	fractions := c.Fractions()
	for op := range opCount {
		if name := c.opName(op); fractions[name] > 0 {
			parts = append(parts, fmt.Sprintf("%.4g%% %s", 100*fractions[name], name))
		}
	}
	return strings.Join(parts, ", ")
}

// opName returns the name of a kind in reports. A workload of YCSB has YCSB's names.
func (c *Config) opName(op Op) string {
	if c.Workload == YCSB && op <= OpPut {
		return [...]string{OpGet: "read", OpPut: "update"}[op]
	}
	return [...]string{"get", "put", "insert", "scan", "read-modify-write", "transfer", "txn"}[op]
}

func (m *Mix) sum() (sum float64) {
	for _, weight := range m {
		sum += weight
	}
	return sum
}

// picker draws kinds of operations from a mix. It has those with a weight.
type picker []pickerEntry

type pickerEntry struct {
	op    Op
	below float64 // the fraction of this kind and the earlier ones
}

func newPicker(m Mix) (p picker) {
	var sum float64
	for op, weight := range m {
		if weight > 0 {
			sum += weight
			p = append(p, pickerEntry{Op(op), sum / m.sum()})
		}
	}
	return p
}

func (p picker) pick(r *rand.Rand) Op {
	last := len(p) - 1
	if last > 0 {
		u := r.Float64()
		for _, e := range p[:last] {
			if u < e.below {
				return e.op
			}
		}
	}
	return p[last].op
}
