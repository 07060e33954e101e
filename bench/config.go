package bench

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// Workload is the kind of operations that clients carry out.
type Workload string

const (
	Put   Workload = "put"   // write one value
	Get   Workload = "get"   // read one value, linearizably
	Mixed Workload = "mixed" // half gets, half puts
	Reads Workload = "reads" // 95 % gets, 5 % puts
	Scan  Workload = "scan"  // read ScanRows rows, starting at a key
	// Transfer writes two keys in one atomic batch: one of each half of the key set. If SplitKeys has
	// divided the keys, they lie in different shards.
	Transfer Workload = "transfer"
	// Txn is a transaction that reads txnReads keys, and writes the first txnWrites of them.
	Txn Workload = "txn"
	// Watch is Put, while Config.Watchers watch the keys. Nobody else may write them.
	Watch Workload = "watch"
)

const txnReads, txnWrites = 4, 2

// putPercent returns how many of 100 operations of a mixed workload are puts; 0: it is not mixed.
func (w Workload) putPercent() uint64 {
	switch w {
	case Mixed:
		return 50
	case Reads:
		return 5
	}
	return 0
}

// keysPerOp returns the number of different keys that an operation names.
func (w Workload) keysPerOp() uint64 {
	switch w {
	case Transfer:
		return 2
	case Txn:
		return txnReads
	}
	return 1
}

// Workloads are all workloads, in the order of the help.
var Workloads = []Workload{Put, Get, Mixed, Reads, Scan, Transfer, Txn, Watch}

// ScanRows is the number of rows that one operation of Scan reads.
const ScanRows = 100

// Distribution is the way in which keys are chosen.
type Distribution string

const (
	// Uniform: every key is equally likely.
	Uniform Distribution = "uniform"
	// Zipfian: the probability of the k-th most popular key is proportional to k^-0.99, as in
	// YCSB. Popular keys are in different shards.
	Zipfian Distribution = "zipfian"
	// Sequential: all clients together use one key after the other. Neighbouring keys are in the
	// same shard, because they do not begin with a hash.
	Sequential Distribution = "sequential"
)

// Distributions are all distributions.
var Distributions = []Distribution{Uniform, Zipfian, Sequential}

// Config is the configuration of a run.
type Config struct {
	Workload     Workload
	Clients      int           // operations at a time; 1 to 1,000,000
	Duration     time.Duration // of the measured phase
	Warmup       time.Duration
	Keys         uint64 // number of different keys
	ValueBytes   int
	Distribution Distribution
	Rate         float64 // operations per second of all clients together; 0: closed loop
	Load         bool    // write all keys first; a key that is not found is an error then
	Prefix       string  // begins every key; at most 19 bytes, the last one below 0xff
	Timeout      time.Duration
	Seed         uint64 // of the choice of keys

	// TTL, for Put, lets the keys expire. Each put then writes a new key, whatever Keys is. 0: they stay.
	TTL time.Duration

	// For Watch:
	Watchers  int  // 1 to 100,000
	WatchKeys bool // watcher i watches only key i modulo Keys; otherwise each watches all keys

	// Status reads the counters of the cluster, from which the report says what the servers did
	// per operation. Without it (nil), or if it fails, the report leaves that out.
	Status StatusFunc
	// Progress, unless nil, is called every ProgressInterval and at the end of a phase, by one
	// goroutine at a time.
	Progress         func(Progress)
	ProgressInterval time.Duration // 0: a second
}

// Writes reports whether the run writes keys.
func (c *Config) Writes() bool {
	switch c.Workload {
	case Put, Transfer, Txn, Watch:
		return true
	}
	return c.Load || c.Workload.putPercent() > 0
}

// Range returns the range of the run's keys. Without a prefix it has no bounds.
func (c *Config) Range() (start, end []byte) {
	if c.Prefix == "" {
		return nil, nil
	}
	end = []byte(c.Prefix)
	end[len(end)-1]++
	return []byte(c.Prefix), end
}

func (c *Config) report(p Progress) {
	if c.Progress != nil {
		c.Progress(p)
	}
}

func (c *Config) progressInterval() time.Duration { return cmp.Or(c.ProgressInterval, time.Second) }

// Check returns a *shard.InvalidError that names the flag if a value is out of bounds.
func (c *Config) Check() error {
	invalid := func(field, format string, args ...any) error {
		return &shard.InvalidError{Field: field, Reason: fmt.Sprintf(format, args...)}
	}
	switch {
	case !slices.Contains(Workloads, c.Workload):
		return invalid("workload", "%q is not one of %s", string(c.Workload), words.List(Workloads))
	case !slices.Contains(Distributions, c.Distribution):
		return invalid("--distribution", "%q is not one of %s", string(c.Distribution), words.List(Distributions))
	case c.Clients < 1 || c.Clients > 1_000_000:
		return invalid("--clients", "is %d; it must be between 1 and 1,000,000", c.Clients)
	case c.Workload == Watch && (c.Watchers < 1 || c.Watchers > 100_000):
		return invalid("--watchers", "is %d; it must be between 1 and 100,000", c.Watchers)
	case c.TTL != 0 && (c.TTL < shard.LeaseTTLMin || c.TTL > ttlMax):
		return invalid("--ttl", "is %v; it must be between %v and %v", c.TTL, shard.LeaseTTLMin, ttlMax)
	case c.TTL != 0 && (c.Workload != Put || c.Load || c.Distribution != Uniform):
		return invalid("--ttl", "is only for the workload put, with the uniform distribution and without --load")
	case c.Duration <= 0:
		return invalid("--duration", "is %v; it must be above 0", c.Duration)
	case c.Warmup < 0:
		return invalid("--warmup", "is %v; it must not be below 0", c.Warmup)
	case c.Keys < 1 || c.Keys > 1e12:
		return invalid("--keys", "is %d; it must be between 1 and 1,000,000,000,000", c.Keys)
	case c.Keys < c.Workload.keysPerOp():
		return invalid("--keys", "is %d; %s needs at least %d", c.Keys, string(c.Workload), c.Workload.keysPerOp())
	case c.ValueBytes < 0 || c.ValueBytes > shard.ValueBytesMax:
		return invalid("--value-size", "is %d; it must be between 0 and %d", c.ValueBytes, shard.ValueBytesMax)
	case !(c.Rate >= 0 && c.Rate <= 1e9):
		return invalid("--rate", "is %g; it must be 0 (no limit) or a number of operations per second, up to 1e9", c.Rate)
	case c.ProgressInterval < 0:
		return invalid("progress interval", "is %v; it must not be below 0", c.ProgressInterval)
	case len(c.Prefix) > prefixBytesMax || strings.HasSuffix(c.Prefix, "\xff"):
		return invalid("prefix", "%q has more than %d bytes, or ends with 0xff", c.Prefix, prefixBytesMax)
	case c.Timeout <= 0:
		return invalid("--timeout", "is %v; it must be above 0", c.Timeout)
	}
	return nil
}
