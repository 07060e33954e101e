package bench

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/client"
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
	// YCSB is the core workload of the Yahoo! Cloud Serving Benchmark. Package ycsb configures it.
	YCSB Workload = "ycsb"
)

const txnReads, txnWrites = 4, 2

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

// Workloads are all workloads but YCSB, in the order of the help.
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

	// Only YCSB has the following distributions. Its Zipfian is scrambled, and Core.Ordered says whether keys are
	// hashed.
	Latest      Distribution = "latest"      // Zipfian, with the newest key as the most popular one
	Hotspot     Distribution = "hotspot"     // see Core.HotKeys
	Exponential Distribution = "exponential" // see Core.RecentKeys
)

// Distributions are those that every workload has.
var Distributions = []Distribution{Uniform, Zipfian, Sequential}

// CoreDistributions are those of YCSB.
var CoreDistributions = []Distribution{Uniform, Zipfian, Sequential, Latest, Hotspot, Exponential}

// MaxKeys bounds Config.Keys.
const MaxKeys = 1_000_000_000_000

const maxClients, maxRate = 1_000_000, 1_000_000_000

// Config is the configuration of a run.
type Config struct {
	Workload     Workload
	Clients      int           // operations at a time; 1 to 1,000,000
	Duration     time.Duration // of the measured phase
	Warmup       time.Duration
	Keys         uint64 // number of different keys
	ValueBytes   int    // for YCSB, of the longest value
	Distribution Distribution
	Rate         float64 // operations per second of all clients together; 0: closed loop
	Load         bool    // write all keys first; a key that is not found is an error then
	Prefix       string  // begins every key; at most 256 bytes
	Timeout      time.Duration
	Seed         uint64 // of the choice of keys

	// Mix, unless it is zero, replaces that of Mixed or Reads. YCSB needs one.
	Mix Mix
	// Ops, unless it is 0, ends the measured phase early, when so many operations have begun in it and have ended.
	Ops uint64
	// GoalP99, unless it is 0, makes the run a search for the highest Rate with at most this p99 and no error. Each of
	// its steps has Warmup and Duration.
	GoalP99 time.Duration
	// Core is for YCSB.
	Core Core

	// TTL, for Put, lets the keys expire. Each put then writes a new key, whatever Keys is. 0: they stay.
	TTL time.Duration

	// For Watch:
	Watchers  int  // 1 to 100,000
	WatchKeys bool // watcher i watches only key i modulo Keys; otherwise each watches all keys

	// Status reads the counters of the cluster, from which the report says what the servers did
	// per operation. Without it (nil), or if it fails, the report leaves that out.
	Status StatusFunc
	// Shards lists the shards, from which the report says which part of the cluster took the load. It is optional, too.
	Shards ShardsFunc
	// Progress, unless nil, is called every ProgressInterval and at the end of a phase, by one
	// goroutine at a time. A search calls it before and after each step instead.
	Progress         func(Progress)
	ProgressInterval time.Duration // 0: a second
}

// Writes reports whether the run writes keys.
func (c *Config) Writes() bool {
	writes := c.mix()
	writes[OpGet], writes[OpScan] = 0, 0
	return c.Load || writes != Mix{}
}

// Range returns the range of the run's keys. Without a prefix it has no bounds.
func (c *Config) Range() (start, end []byte) {
	if c.Prefix == "" {
		return nil, nil
	}
	return []byte(c.Prefix), client.PrefixEnd([]byte(c.Prefix))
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
	distributions, mix := Distributions, c.mix()
	if c.Workload == YCSB {
		distributions = CoreDistributions
	}
	switch {
	case c.Workload != YCSB && !slices.Contains(Workloads, c.Workload):
		return invalid("workload", "%q is not one of %s", string(c.Workload), words.List(Workloads))
	case !slices.Contains(distributions, c.Distribution):
		return invalid("--distribution", "%q is not one of %s", string(c.Distribution), words.List(distributions))
	case c.Mix != (Mix{}) && c.Workload != Mixed && c.Workload != Reads && c.Workload != YCSB:
		return invalid("--reads", "is only for the workloads mixed and reads")
	case !(slices.Min(mix[:]) >= 0 && mix.sum() > 0):
		return invalid("--reads", "must be between 0 and 100")
	case c.GoalP99 < 0:
		return invalid("--p99", "is %v; it must be above 0", c.GoalP99)
	case c.GoalP99 > 0 && (c.Rate != 0 || c.TTL != 0 || c.Ops != 0):
		return invalid("--find-rate", "conflicts with --rate and --ttl")
	case c.Clients < 1 || c.Clients > maxClients:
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
	case c.Keys < 1 || c.Keys > MaxKeys:
		return invalid("--keys", "is %d; it must be between 1 and 1,000,000,000,000", c.Keys)
	case c.Keys < c.Workload.keysPerOp():
		return invalid("--keys", "is %d; %s needs at least %d", c.Keys, string(c.Workload), c.Workload.keysPerOp())
	case c.ValueBytes < 0 || c.ValueBytes > shard.ValueBytesMax:
		return invalid("--value-size", "is %d; it must be between 0 and %d", c.ValueBytes, shard.ValueBytesMax)
	case !(c.Rate >= 0 && c.Rate <= maxRate):
		return invalid("--rate", "is %g; it must be 0 (no limit) or a number of operations per second, up to 1e9", c.Rate)
	case c.ProgressInterval < 0:
		return invalid("progress interval", "is %v; it must not be below 0", c.ProgressInterval)
	case len(c.Prefix) > prefixBytesMax:
		return invalid("--prefix", "is too long: the keys would begin with %d bytes, and the limit is %d",
			len(c.Prefix), prefixBytesMax)
	case c.Timeout <= 0:
		return invalid("--timeout", "is %v; it must be above 0", c.Timeout)
	}
	return nil
}
