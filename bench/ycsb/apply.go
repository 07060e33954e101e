package ycsb

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// maxDuration ends a run whose operationcount takes longer.
const maxDuration = 30 * 24 * time.Hour

// Apply makes c the workload that the properties describe. The number of keys, the clients, the rate and the times of c
// remain unless a property sets them. The error names the first property that is wrong.
func (p Properties) Apply(name string, c *bench.Config) error {
	r := &reader{unread: maps.Clone(p), ignored: map[string]string{}}
	c.Workload, c.Core = bench.YCSB, bench.Core{Name: name, Ignored: r.ignored}
	if class, ok := r.take("workload"); ok && !isCore(class) {
		r.fail("workload", class, "must be core or site.ycsb.workloads.CoreWorkload")
	}
	r.readMix(c)
	r.readDistribution(c)
	r.readRecords(c)
	r.readClient(c)
	r.readFixed(c)
	if len(r.unread) == len(p) {
		return errors.New("has no property of YCSB's core workload, like readproportion=0.95; is it the right file?")
	}
	for name := range r.unread {
		r.ignored[name] = "the benchmark has no such property"
	}
	return r.err
}

// isCore reports whether class names the core workload, as go-ycsb or any version of YCSB does.
func isCore(class string) bool {
	return strings.EqualFold(class, "core") || strings.HasSuffix("."+class, ".CoreWorkload")
}

// reader takes properties, so that the unknown ones are left. A wrong one reads as its default.
type reader struct {
	unread  Properties
	ignored map[string]string
	err     error // the first one
}

func (r *reader) readMix(c *bench.Config) {
	const maxWeight = 1e6 // YCSB divides by the sum, so some files have percentages
	c.Mix = bench.Mix{
		bench.OpGet:             r.number("readproportion", 0.95, 0, maxWeight),
		bench.OpPut:             r.number("updateproportion", 0.05, 0, maxWeight),
		bench.OpInsert:          r.number("insertproportion", 0, 0, maxWeight),
		bench.OpScan:            r.number("scanproportion", 0, 0, maxWeight),
		bench.OpReadModifyWrite: r.number("readmodifywriteproportion", 0, 0, maxWeight),
	}
	if c.Mix == (bench.Mix{}) {
		r.fail("readproportion", "0", "must be above 0 if all other proportions are 0")
	}
	const maxRows = 1_000_000
	rows := &c.Core.ScanRows
	rows.Max = r.count("maxscanlength", 1000, 1, maxRows)
	rows.Min = r.count("minscanlength", 1, 1, rows.Max)
	rows.Zipfian = choice(r, "scanlengthdistribution", "uniform", "zipfian") == "zipfian"
}

func (r *reader) readDistribution(c *bench.Config) {
	c.Distribution = choice(r, "requestdistribution", bench.CoreDistributions...)
	c.Core.Ordered = choice(r, "insertorder", "hashed", "ordered") == "ordered"
	c.Core.HotKeys = r.number("hotspotdatafraction", 0.2, 0, 1)
	c.Core.HotOps = r.number("hotspotopnfraction", 0.8, 0, 1)
	c.Core.RecentPercent = r.number("exponential.percentile", 95, 0.001, 99.9999)
	c.Core.RecentKeys = r.number("exponential.frac", 0.8571428571, 1e-9, 1)
}

func (r *reader) readRecords(c *bench.Config) {
	c.Keys = cmp.Or(uint64(r.count("recordcount", 0, 0, bench.MaxKeys)), c.Keys)
	c.Core.Fields = r.count("fieldcount", 10, 1, shard.ValueBytesMax)
	field := &c.Core.FieldBytes
	field.Max = r.count("fieldlength", 100, 1, shard.ValueBytesMax)
	field.Min = r.count("minfieldlength", 1, 0, field.Max)
	switch choice(r, "fieldlengthdistribution", "constant", "uniform", "zipfian") {
	case "constant":
		field.Min = field.Max
	case "zipfian":
		field.Zipfian = true
	}
	if c.ValueBytes = c.Core.Fields * field.Max; c.ValueBytes > shard.ValueBytesMax {
		r.fail("fieldlength", strconv.Itoa(field.Max),
			"must give a record of at most "+words.Count(shard.ValueBytesMax)+" bytes, times fieldcount")
	}
}

// readClient reads the properties of YCSB's client. For each, 0 means that it is not set.
func (r *reader) readClient(c *bench.Config) {
	c.Clients = cmp.Or(r.count("threadcount", 0, 0, 1_000_000), c.Clients)
	c.Rate = cmp.Or(float64(r.count("target", 0, 0, 1e9)), c.Rate)
	if c.Ops = uint64(r.count("operationcount", 0, 0, math.MaxInt64/2)); c.Ops > 0 {
		c.Warmup, c.Duration = 0, maxDuration // YCSB has no warmup
	}
	seconds := r.count("maxexecutiontime", 0, 0, int(maxDuration.Seconds()))
	c.Duration = cmp.Or(time.Duration(seconds)*time.Second, c.Duration)
}

// readFixed reads the properties of which the run honors one value.
func (r *reader) readFixed(c *bench.Config) {
	const (
		whole   = "a record is one value, so all its fields are read and written"
		keys    = "keys are the prefix, a hash and a number; see --prefix"
		allKeys = "a run loads and uses all its records; on several machines, give each a --prefix"
	)
	for _, f := range []struct {
		name, value, why string
		applies          bool
	}{
		{"readallfields", "true", whole, c.Core.Fields > 1},
		{"writeallfields", "true", whole, c.Core.Fields > 1},
		{"readallfieldsbyname", "false", "fields have no names", true},
		{"fieldnameprefix", "field", "fields have no names", true},
		{"dataintegrity", "false", "values are not verified", true},
		{"table", "usertable", keys, true},
		{"zeropadding", "1", keys, true},
		{"insertstart", "0", allKeys, true},
		{"insertcount", strconv.FormatUint(c.Keys, 10), allKeys, true},
	} {
		if value, ok := r.take(f.name); ok && f.applies && !strings.EqualFold(input.Digits(value), f.value) {
			r.ignored[f.name] = f.why
		}
	}
}

func (r *reader) take(name string) (value string, ok bool) {
	value, ok = r.unread[name]
	delete(r.unread, name)
	return value, ok
}

func (r *reader) fail(name, value, rule string) {
	if strings.Contains(value, "#") {
		rule += ", and a comment needs a line of its own"
	}
	r.err = cmp.Or(r.err, fmt.Errorf("%s is %q; it %s", name, value, rule))
}

func (r *reader) count(name string, unset, least, most int) int {
	value, ok := r.take(name)
	if !ok {
		return unset
	}
	n, err := input.ParseCount(value)
	if err != nil || n < int64(least) || n > int64(most) {
		r.fail(name, value, fmt.Sprintf("must be a whole number from %s to %s", words.Count(least), words.Count(most)))
		return unset
	}
	return int(n)
}

func (r *reader) number(name string, unset, least, most float64) float64 {
	value, ok := r.take(name)
	if !ok {
		return unset
	}
	// YCSB reads a point as the decimal point, so 1.000 is 1. Package input rejects that as ambiguous.
	n, err := strconv.ParseFloat(value, 64)
	if err != nil {
		n, err = input.ParseNumber(value)
	}
	if err != nil || math.IsNaN(n) || n < least || n > most {
		decimal := func(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }
		r.fail(name, value, fmt.Sprintf("must be a number like 0.5, from %s to %s", decimal(least), decimal(most)))
		return unset
	}
	return n
}

// choice returns one of the choices. The first is the default.
func choice[T ~string](r *reader, name string, choices ...T) T {
	value, ok := r.take(name)
	if chosen := T(strings.ToLower(value)); slices.Contains(choices, chosen) {
		return chosen
	}
	if ok {
		r.fail(name, value, "must be one of "+words.List(choices))
	}
	return choices[0]
}
