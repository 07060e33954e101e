package process

import (
	"context"
	"io"
	"runtime"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/server"
)

func TestMemoryFollowsTheContainer(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		limit              int64
		memory, goMemLimit string
		wantStore          int64
		warning            string
	}{
		{limit: 0, wantStore: 512 * mib},
		{limit: 0, memory: "64GiB", wantStore: 64 << 30},
		{limit: 64 << 30, wantStore: 512 * mib},
		{limit: 1 << 30, wantStore: 224 * mib},
		{limit: 256 * mib, wantStore: 32 * mib},
		{limit: 256 * mib, memory: "48Mi", wantStore: 48 * mib},
		{limit: 256 * mib, memory: "512Mi", wantStore: 512 * mib, warning: "or lower --memory to 32MiB"},
		{limit: 128 * mib, wantStore: 16 * mib, warning: `raise the limit"`},
		{limit: 1 * mib, wantStore: 16 * mib, warning: `raise the limit"`},
		{limit: 256 * mib, goMemLimit: "100MiB", wantStore: 32 * mib},
		{limit: 256 * mib, goMemLimit: "268435456", wantStore: 32 * mib, warning: "GOMEMLIMIT allows more memory"},
	} {
		env := map[string]string{"GOGC": "100", "GOMEMLIMIT": c.goMemLimit, "KILORAFT_MEMORY": c.memory}
		var log strings.Builder
		var got server.Config
		var goLimit int64
		cc := cli.New(clitest.Build, nil, io.Discard, &log, func(name string) (string, bool) { return env[name], env[name] != "" })
		cc.MemoryLimit = func() int64 { return c.limit }
		cc.SetGoLimit = func(bytes int64) int64 { goLimit = bytes; return 0 }
		var collected func(heapUse)
		start := startCommand(cc, func(_ context.Context, config server.Config) error { got = config; return nil },
			func(_ context.Context, report func(heapUse)) { collected = report })
		if code := cc.Run(t.Context(), []*cobra.Command{start}, []string{"start", "--insecure", "--store", "d"}); code != cli.ExitDone {
			t.Fatalf("%+v: %s", c, &log)
		}
		if got.MemoryBytes != c.wantStore || strings.Contains(log.String(), "WARN") != (c.warning != "") || !strings.Contains(log.String(), c.warning) {
			t.Errorf("%+v: --memory is %d, and the log says %s", c, got.MemoryBytes, &log)
		}
		if got.Ready != nil {
			t.Errorf("%+v: the node would adjust GOGC, which the environment sets", c)
		}
		collected(heapUse{live: c.limit}) // large responses must not lift Go's limit above the container's
		fits := c.limit == 0 || c.warning != "" || goLimit+programBytes <= c.limit
		if (goLimit == 0) != (c.goMemLimit != "") || !fits || (got.CallBytesMax > 0) != (c.limit > 0) {
			t.Errorf("%+v: Go's limit is %d, and calls may hold %d", c, goLimit, got.CallBytesMax)
		}
	}
}

// The default fits wherever anything fits, and a plan that fits stays within the limit.
func TestMemoryPlansFit(t *testing.T) {
	for _, offHeap := range []bool{false, true} {
		for limit := int64(192 << 20); limit < 8<<30; limit += 1 << 20 {
			p := memoryPlan{limit, defaultStoreBytes(limit), offHeap}
			if p.needs() > limit || p.outsideGo()+p.goLimit(limit) > limit || p.goLimit(0) < p.goBytesMin() || 2*p.callBytesMax() > p.goLimit(limit) {
				t.Fatalf("%+v needs %d, and Go's limit is %d to %d", p, p.needs(), p.goLimit(0), p.goLimit(limit))
			}
		}
	}
}

// The process stays within twice --memory, unless what is in use does not fit. Then the collector keeps room to work.
func TestGoLimitKeepsTwiceTheMemory(t *testing.T) {
	for _, offHeap := range []bool{false, true} {
		for store := int64(256 << 20); store <= 64<<30; store *= 2 {
			p := memoryPlan{store: store, offHeap: offHeap}
			if all := p.outsideGo() + p.goLimit(heapUse{live: p.cachesInGo() + store/4}.calmLimit()); all != 2*store {
				t.Errorf("%+v takes %d bytes", p, all)
			}
			if use := (heapUse{live: 2 * store, scanned: store}); p.goLimit(use.calmLimit()) != 3*store*100/97 {
				t.Errorf("%+v: the limit for %+v is %d", p, use, p.goLimit(use.calmLimit()))
			}
		}
	}
}

// The runtime collects at 97 % of its limit. A large heap of byte slices must leave room for garbage below that.
func TestCalmLimitLeavesRoomForGarbage(t *testing.T) {
	for live := int64(64 << 20); live <= 64<<30; live *= 2 {
		limit := heapUse{live: live, scanned: 1 << 20}.calmLimit()
		if room := limit - limit*3/100 - live; room < garbageBytesMin-1 {
			t.Errorf("%d bytes are in use, and %d are left for garbage", live, room)
		}
	}
}

func TestEachCollectionIsReported(t *testing.T) {
	const heldBytes = 8 << 20
	held, reports := make([]byte, heldBytes), make(chan heapUse, 1)
	afterCollections(t.Context(), func(use heapUse) {
		select {
		case reports <- use:
		default:
		}
	})
	for seen := 0; seen < 3; runtime.GC() {
		select {
		case use := <-reports:
			if seen++; use.live < heldBytes || use.scanned <= 0 {
				t.Errorf("%+v", use)
			}
		default:
		}
	}
	runtime.KeepAlive(held)
}
