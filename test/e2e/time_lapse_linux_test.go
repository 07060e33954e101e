package e2e

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/pprof/profile"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

var timeLapseLaps = flag.Int("laps", 6, "laps of TestTimeLapse after its warm-up")

// resource is something that a node must not accumulate.
type resource struct {
	name string
	// slack is the growth that passes. It is the same for any number of laps, so a longer run finds a slower leak.
	slack int64
}

var (
	liveHeap     = resource{"live heap, KiB", 2 << 10}
	bufferHeap   = resource{"heap in bounded buffers, KiB", 48 << 10}
	goroutines   = resource{"goroutines", 40}
	descriptors  = resource{"descriptors", 20}
	metricSeries = resource{"metric series", 8}
	storeFiles   = resource{"files", 60}
	storeSize    = resource{"store, KiB", 24 << 10}
	manifestSize = resource{"manifest, KiB", 2304}
	startMemory  = resource{"peak memory of a start, KiB", 32 << 10}
)

// slowBuffers matches the functions that allocate buffers which take longer than the warm-up to fill. Their memory
// counts as bufferHeap. So does each object of largeObjectBytes or more: a few copies of the last values come and go.
var slowBuffers = regexp.MustCompile(`pebble/v2/(internal/manual|record)\.|server/internal/(history|calls)\.|` +
	`router/ownwrites\.|replica/traffic\.|\(\*(keyCache|writeLog)\)`)

const largeObjectBytes = 1 << 20

// footprint is what one node uses.
type footprint struct {
	amounts map[resource]int64
	heap    map[string]int64 // the bytes of liveHeap, by the function that has allocated them
	series  []string         // the names and labels of metricSeries
}

// TestTimeLapse packs the events of a long uptime into laps, and fails if a node uses more after them than before.
// growth.md lists the bounds.
func TestTimeLapse(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startAgingCluster(t)
	before, after := map[*process]*footprint{}, map[*process]*footprint{}
	for _, p := range c.survivors() {
		p.Wrapper = []string{"env", "GODEBUG=memprofilerate=16384"}
		before[p], after[p] = &footprint{amounts: map[resource]int64{}}, &footprint{amounts: map[resource]int64{}}
	}
	c.runLaps(1)
	c.measureRestart(before)
	c.runLaps(len(c.Nodes)) // each new process leads each shard once
	c.measureRunning(before)

	c.runLaps(*timeLapseLaps)

	// A node needs a moment to notice that its last clients have left. A leak outlasts the deadline.
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Second) {
		c.measureRunning(after)
		grown := func(p *process) bool { return len(after[p].excess(before[p])) > 0 }
		if !slices.ContainsFunc(c.survivors(), grown) || time.Now().After(deadline) {
			break
		}
	}
	for _, p := range c.survivors() {
		if stacks := ownStacks(string(c.page(p, "/debug/pprof/goroutineleak?debug=1"))); len(stacks) > 0 {
			t.Errorf("%s has goroutines that can never run again:\n%s", p.name, strings.Join(stacks, "\n\n"))
		}
	}
	c.measureRestart(after)
	for _, p := range c.survivors() {
		t.Logf("%s, before and after %d laps:\n%s", p.name, *timeLapseLaps, after[p].comparison(before[p]))
		for _, r := range after[p].excess(before[p]) {
			t.Errorf("%s: %s: grew from %d to %d, by more than %d",
				p.name, r.name, before[p].amounts[r], after[p].amounts[r], r.slack)
		}
	}
	if !t.Failed() {
		fmt.Printf("time-lapse: laps=%d ok\n", *timeLapseLaps)
	}
}

// ownStacks returns the stacks of a goroutine profile, in its text form, that have a function of Kiloraft.
func ownStacks(profile string) []string {
	foreign := func(stack string) bool { return !strings.Contains(stack, "github.com/kiloraft/kiloraft/") }
	return slices.DeleteFunc(strings.Split(profile, "\n\n"), foreign)
}

// excess returns the resources that have grown by more than their slack.
func (f *footprint) excess(before *footprint) []resource {
	return slices.DeleteFunc(f.resources(), func(r resource) bool { return f.amounts[r] <= before.amounts[r]+r.slack })
}

func (f *footprint) resources() []resource {
	return slices.SortedFunc(maps.Keys(f.amounts), func(a, b resource) int { return cmp.Compare(a.name, b.name) })
}

// comparison returns a table of all resources, the functions whose heap has grown most, and the new metric series.
func (f *footprint) comparison(before *footprint) string {
	var table strings.Builder
	for _, r := range f.resources() {
		fmt.Fprintf(&table, "%-30s %8d %8d\n", r.name, before.amounts[r], f.amounts[r])
	}
	growth := func(function string) int64 { return f.heap[function] - before.heap[function] }
	ranked := slices.SortedFunc(maps.Keys(f.heap), func(a, b string) int { return cmp.Compare(growth(b), growth(a)) })
	for _, function := range ranked[:min(len(ranked), 5)] {
		fmt.Fprintf(&table, "%+6d KiB %s\n", growth(function)>>10, function)
	}
	for _, series := range f.series {
		if !slices.Contains(before.series, series) {
			fmt.Fprintln(&table, "new series:", series)
		}
	}
	return table.String()
}

func (c *agingCluster) measureRunning(footprints map[*process]*footprint) {
	for p, f := range footprints {
		c.measureHeap(p, f)
		metrics := string(c.page(p, "/metrics"))
		f.amounts[goroutines] = c.numberAfter("go_goroutines", metrics)
		f.amounts[descriptors] = c.numberAfter("process_open_fds", metrics)
		f.series = regexp.MustCompile(`(?m)^\w+(\{.*\})?`).FindAllString(metrics, -1)
		f.amounts[metricSeries] = int64(len(f.series))
		c.measureStore(p, f)
	}
}

func (c *agingCluster) measureHeap(p *process, f *footprint) {
	c.page(p, "/debug/pprof/heap?gc=1") // it takes two collections to empty a sync.Pool
	heap, err := profile.ParseData(c.page(p, "/debug/pprof/heap?gc=1"))
	c.check(err)
	inUse, err := heap.SampleIndexByName("inuse_space")
	c.check(err)
	var live, buffers int64
	f.heap = map[string]int64{}
	for _, sample := range heap.Sample {
		bytes := sample.Value[inUse]
		if bytes == 0 {
			continue
		}
		var stack []string
		for _, location := range sample.Location {
			for _, line := range location.Line {
				stack = append(stack, line.Function.Name)
			}
		}
		large := slices.ContainsFunc(sample.NumLabel["bytes"], func(n int64) bool { return n >= largeObjectBytes })
		if large || slices.ContainsFunc(stack, slowBuffers.MatchString) {
			buffers += bytes
		} else {
			live += bytes
			f.heap[strings.Join(stack[:min(len(stack), 2)], " in ")] += bytes
		}
	}
	f.amounts[liveHeap], f.amounts[bufferHeap] = live>>10, buffers>>10
}

// measureRestart restarts one node after the other, and measures its start.
func (c *agingCluster) measureRestart(footprints map[*process]*footprint) {
	for p, f := range footprints {
		p.signal(syscall.SIGTERM)
		p.start()
		c.waitHealthy()
		f.amounts[startMemory] = c.numberAfter("VmHWM:", readFile(c.t, fmt.Sprintf("/proc/%d/status", p.ProcessID())))
	}
}

func (c *agingCluster) measureStore(p *process, f *footprint) {
	f.amounts[storeFiles], f.amounts[storeSize], f.amounts[manifestSize] = 0, 0, 0
	c.check(filepath.Walk(p.Store, func(_ string, file fs.FileInfo, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil // a compaction has just deleted it
		}
		if err != nil {
			return err
		}
		f.amounts[storeFiles]++
		f.amounts[storeSize] += file.Size() >> 10
		if strings.HasPrefix(file.Name(), "MANIFEST-") {
			f.amounts[manifestSize] = max(f.amounts[manifestSize], file.Size()>>10)
		}
		return nil
	}))
}

// page returns a page of a node's HTTP port.
func (c *agingCluster) page(p *process, path string) []byte {
	request, err := http.NewRequest(http.MethodGet, "https://"+p.HTTP+path, nil)
	c.check(err)
	return c.fetch(c.adminTLS, request)
}

// numberAfter returns the number in the line of text that begins with name.
func (c *agingCluster) numberAfter(name, text string) int64 {
	match := regexp.MustCompile(`(?m)^` + name + `\s+(\S+)`).FindStringSubmatch(text)
	if match == nil {
		c.t.Fatalf("no line begins with %s:\n%s", name, text)
	}
	number, err := strconv.ParseInt(match[1], 10, 64)
	c.check(err)
	return number
}
