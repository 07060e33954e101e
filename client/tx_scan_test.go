package client_test

import (
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strconv"
	"testing"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

// removals are the ways to take a job out of a queue.
var removals = map[string]func(tx *client.Tx, key []byte) error{
	"Delete":     (*client.Tx).Delete,
	"ClearRange": func(tx *client.Tx, key []byte) error { return tx.ClearRange(key, append(slices.Clip(key), 0)) },
	"DeleteRange": func(tx *client.Tx, key []byte) error {
		return errorOf(tx.DeleteRange(key, append(slices.Clip(key), 0)))
	},
}

// takeJobs removes the first row of a scan until there is none, and returns their number.
func takeJobs(tx *client.Tx, o client.ScanOptions, remove func(*client.Tx, []byte) error) (taken int) {
	for before := -1; taken > before; {
		before = taken
		for job, err := range tx.Scan(o) {
			check(errors.Join(err, remove(tx, job.Key)))
			taken++
			break
		}
	}
	return taken
}

func TestTakingJobsOneByOneFetchesEachAboutOnce(t *testing.T) {
	const jobs, size = 200, 500
	c := openMetered(t, routertest.NewCluster(1, 3, 1))
	putRows(t, c.Client, jobs, size)
	for name, remove := range removals { //order-free: independent cases
		for _, reverse := range []bool{false, true} {
			tx, taken := must(c.Begin(t.Context())), 0
			o := client.ScanOptions{Limit: 1, Reverse: reverse}
			requests, bytes := c.cost(func() { taken = takeJobs(tx, o, remove) })
			if name == "DeleteRange" {
				requests -= jobs // its own scans
			}
			if taken != jobs || requests > jobs+2 || bytes > 3*jobs*size {
				t.Errorf("%s, reverse %t: %d jobs in %d requests, %d bytes", name, reverse, taken, requests, bytes)
			}
		}
	}
}

func TestScanPassesDeletedSpansInFewRequests(t *testing.T) {
	const rows, size = 3000, 100
	c := openMetered(t, routertest.NewCluster(1, 3, 1))
	putRows(t, c.Client, rows, size)
	for _, reverse := range []bool{false, true} {
		tx, left := must(c.Begin(t.Context())), 0
		for i := 0; i < 100; i += 2 {
			check(removals["ClearRange"](tx, rowKey(i, rows)))
		}
		check(tx.ClearRange(rowKey(100, rows), rowKey(rows-10, rows)))
		requests, bytes := c.cost(func() { left = countRows(tx.Scan(client.ScanOptions{Reverse: reverse})) })
		if left != 60 || requests > 5 || bytes > rows*size*2/3 {
			t.Errorf("reverse %t: %d rows in %d requests, %d bytes", reverse, left, requests, bytes)
		}
	}
}

// A scan that passes or copies all earlier writes shows in the memory that a step allocates.
func TestAStepCostsNoMoreAfterManyOwnWrites(t *testing.T) {
	_, c := openCluster(t, 1)
	bytesPerJob := func(jobs int, o client.ScanOptions, remove func(*client.Tx, []byte) error) uint64 {
		tx := must(c.Begin(t.Context()))
		for i := range jobs {
			check(tx.Put(rowKey(i, jobs), nil))
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		if taken := takeJobs(tx, o, remove); taken != jobs {
			t.Errorf("%d of %d jobs are taken", taken, jobs)
		}
		runtime.ReadMemStats(&after)
		return (after.TotalAlloc - before.TotalAlloc) / uint64(jobs)
	}
	for name, remove := range removals { //order-free: independent cases
		for _, o := range []client.ScanOptions{{}, {Limit: 1}, {Reverse: true}, {Reverse: true, Limit: 1}} {
			if few, many := bytesPerJob(250, o, remove), bytesPerJob(2000, o, remove); many > 2*few {
				t.Errorf("%s, %+v: %d bytes for each of 250 jobs, and %d for each of 2,000", name, o, few, many)
			}
		}
	}
}

// scanModel is what a transaction sees of the keys 000 to 199, and which of them it has read.
type scanModel struct {
	t             *rapid.T
	tx            *client.Tx
	values        map[int]int
	cleared, read map[int]bool
}

const modelKeys = 200

func modelKey(n int) []byte { return fmt.Appendf(nil, "%03d", n) }

func (m *scanModel) drawRange() (start, end int) {
	a, b := rapid.IntRange(0, modelKeys).Draw(m.t, "bound"), rapid.IntRange(0, modelKeys).Draw(m.t, "bound")
	if rapid.Bool().Draw(m.t, "all") {
		return 0, modelKeys
	}
	return min(a, b), max(a, b)
}

func (m *scanModel) write() {
	n := rapid.IntRange(0, modelKeys-1).Draw(m.t, "key")
	end := min(n+rapid.IntRange(1, 80).Draw(m.t, "width"), modelKeys)
	switch rapid.IntRange(0, 3).Draw(m.t, "write") {
	case 0:
		m.values[n] = -1
		check(m.tx.Put(modelKey(n), []byte("-1")))
	case 1:
		m.values[n] += 1000
		check(m.tx.Add(modelKey(n), 1000))
	case 2:
		for ; n < end; n++ {
			delete(m.values, n)
			check(m.tx.Delete(modelKey(n)))
		}
	case 3:
		check(m.tx.ClearRange(modelKey(n), modelKey(end)))
		for ; n < end; n++ {
			delete(m.values, n)
			m.cleared[n] = true
		}
	}
}

// scan may write, and scan again, within its loop.
func (m *scanModel) scan(depth int) {
	start, end := m.drawRange()
	o := client.ScanOptions{Start: modelKey(start), End: modelKey(end), Reverse: rapid.Bool().Draw(m.t, "reverse"),
		Limit: rapid.SampledFrom([]int{0, 0, 1, 2, 40}).Draw(m.t, "limit")}
	conflicts, leaveAt := rapid.Bool().Draw(m.t, "conflicts"), rapid.IntRange(0, 5).Draw(m.t, "leave at")
	var ahead []int
	for n := start; n < end; n++ {
		ahead = append(ahead, n)
	}
	if o.Reverse {
		slices.Reverse(ahead)
	}
	values, cleared := maps.Clone(m.values), maps.Clone(m.cleared)
	nextRow := func() string {
		for len(ahead) > 0 {
			n := ahead[0]
			ahead, m.read[n] = ahead[1:], m.read[n] || (conflicts && !cleared[n])
			if value, ok := values[n]; ok {
				return fmt.Sprintf("%03d=%d", n, value)
			}
		}
		return ""
	}
	scan, rows := m.tx.ScanSnapshot, 0
	if conflicts {
		scan = m.tx.Scan
	}
	for kv, err := range scan(o) {
		if got, want := fmt.Sprintf("%s=%s", kv.Key, kv.Value), nextRow(); err != nil || got != want {
			m.t.Fatalf("row %d of %+v is %s, want %q: %v", rows, o, got, want, err)
		}
		clear(kv.Key) // it belongs to the caller
		if rows++; rows == 1 && depth < 2 {
			m.steps(depth+1, 2)
		}
		if rows == leaveAt {
			return
		}
	}
	if o.Limit == 0 || rows < o.Limit {
		if missing := nextRow(); missing != "" {
			m.t.Fatalf("%+v lacks %s", o, missing)
		}
	}
}

func (m *scanModel) steps(depth, most int) {
	for range rapid.IntRange(0, most).Draw(m.t, "steps") {
		if rapid.Bool().Draw(m.t, "scans") {
			m.scan(depth)
		} else {
			m.write()
		}
	}
}

// Scans see the writes from before their start, and the commit compares exactly the keys that they have passed.
func TestScansAmongOwnWritesAgreeWithAModel(t *testing.T) {
	cluster, c := openCluster(t, 1)
	stored := map[int]int{}
	for n := range modelKeys {
		if n%7 != 0 {
			stored[n] = n
			must(c.Put(t.Context(), modelKey(n), []byte(strconv.Itoa(n))))
		}
	}
	compared := make(chan map[int]bool, 1)
	cluster.Change(func() {
		cluster.Answer = func(_ shard.NodeID, q *shard.Request, cmd *shard.Command) (shard.Response, bool) {
			if cmd.Kind != shard.KindBatch {
				return shard.Response{}, false
			}
			keys := map[int]bool{}
			for n := range modelKeys {
				keys[n] = slices.ContainsFunc(cmd.Compares, func(x shard.Compare) bool {
					return shard.Span{Start: x.Key, End: x.End}.Contains(shard.UserKey(modelKey(n)))
				})
			}
			compared <- keys
			return shard.Response{ID: q.ID, Err: &shard.QuotaError{Keys: 1}}, true // the keys stay as they are
		}
	})
	rapid.Check(t, func(t *rapid.T) {
		m := scanModel{t, must(c.Begin(t.Context())), maps.Clone(stored), map[int]bool{}, map[int]bool{}}
		m.steps(0, 30)
		check(m.tx.Put([]byte("other"), nil))
		if _, err := m.tx.Commit(); !errors.As(err, new(*client.QuotaError)) {
			t.Fatal(err)
		}
		for n, isCompared := range <-compared { //order-free: any difference fails
			if isCompared != m.read[n] {
				t.Fatalf("key %d is compared: %t", n, isCompared)
			}
		}
	})
}

func TestEmptyReadsLeaveATransactionOpen(t *testing.T) {
	c := openMetered(t, routertest.NewCluster(1, 3, 1))
	fill(t, c.Client, "a", "b", "p/a", "p/b")
	for _, view := range []*client.Client{c.Client, c.WithPrefix([]byte("p/"))} {
		tx := must(view.Begin(t.Context()))
		check(tx.Put([]byte("b"), nil))
		requests, _ := c.cost(func() {
			for _, reverse := range []bool{false, true} {
				inverted := client.ScanOptions{Start: []byte("c"), End: []byte("a"), Reverse: reverse}
				if rows := keysOf(t, tx.Scan(inverted)) + keysOf(t, tx.ScanSnapshot(inverted)); rows != "" {
					t.Errorf("an inverted range has %s", rows)
				}
			}
			if _, err := tx.Get(nil); !errors.Is(err, client.ErrNotFound) {
				t.Errorf("the empty key: %v", err)
			}
		})
		if found := must(tx.MultiGet(keys("", "a"))); requests != 0 || found[0] != nil || found[1] == nil {
			t.Errorf("%d requests; found %v", requests, found)
		}
		must(tx.Commit())
	}
}
