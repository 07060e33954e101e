package shard

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
)

// KindAdd is an operation of a batch. It adds Delta to the counter at Key (AddToCounter), and writes the sum like a put.
// A key that exists keeps its lease, or stays without one, and a new key gets the add's Lease. That must be alive in
// both cases. The result is that of a get right after it.
//
// An add that fails ends its list, and the batch writes nothing in any shard. That is an outcome like a compare that does
// not hold, and no refusal: it is decided at a revision, and later attempts of the operation find it. The result of such
// a batch has no Revision; see KeepOnlyFailedAdd.
const KindAdd Kind = 65

// counterBytesMax bounds the text of a counter. A sum has at most 20 bytes.
const counterBytesMax = 32

// CounterError says why an add fails: the key's value is not a counter, or the sum is not an int64.
type CounterError struct {
	Key      []byte
	Delta    int64
	Overflow bool  // the value is a counter, and the sum would be too large or too small
	Counter  int64 // its value, if Overflow is set
}

func (e *CounterError) Error() string {
	const charactersMax = 80
	key := AbbreviateUserKey(e.Key, charactersMax)
	if e.Overflow {
		return fmt.Sprintf(`counter "%s" is %d, and adding %d would overflow 64 bits; nothing was written`,
			key, e.Counter, e.Delta)
	}
	return `the value of "` + key + `" is not a counter; nothing was written; put a decimal 64-bit integer there, ` +
		"such as 0, or delete the key"
}

// AddToCounter returns the sum of delta and the value of a key. A key that was not found counts as 0. The error is a
// *CounterError, which keeps key.
//
// A counter is a decimal int64 in at most 32 bytes. It may have a sign, leading zeros, and spaces, tabs and line ends
// around it, as a shell leaves them. An empty value is none. Replicas apply this rule, so it must never change.
func AddToCounter(key, value []byte, found bool, delta int64) (sum int64, err error) {
	if !found {
		return delta, nil
	}
	if len(value) > counterBytesMax {
		return 0, &CounterError{Key: key, Delta: delta}
	}
	counter, err := strconv.ParseInt(string(bytes.Trim(value, " \t\r\n")), 10, 64)
	if err != nil {
		return 0, &CounterError{Key: key, Delta: delta}
	}
	if sum = counter + delta; (sum > counter) != (delta > 0) {
		return 0, &CounterError{Key: key, Delta: delta, Overflow: true, Counter: counter}
	}
	return sum, nil
}

// FormatCounter returns the value that an add stores for a sum.
func FormatCounter(sum int64) []byte { return strconv.AppendInt(nil, sum, 10) }

func (o *BatchOp) isAddWithLease() bool { return o.Kind == KindAdd && o.Lease != 0 }

// HasAdd reports whether a batch, or a share of one, has an add in either list.
func (c *Command) HasAdd() bool {
	return c.anyOp(func(o *BatchOp) bool { return o.Kind == KindAdd })
}

// FailedAdd returns the place of the first add that has failed among the results of a list, or -1.
func FailedAdd(results []Result) int {
	return slices.IndexFunc(results, func(r Result) bool { return r.AddFailed })
}

// KeepOnlyFailedAdd reports whether an add has failed among the results of a list. If so it clears all other results,
// so that they do not depend on how shards have divided the list.
func KeepOnlyFailedAdd(results []Result) (failed bool) {
	place := FailedAdd(results)
	if place >= 0 {
		clear(results[:place])
		clear(results[place+1:])
	}
	return place >= 0
}
