package main

import (
	"context"
	"encoding/json"
	"os"
	"strconv"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// part is a measurement, and the cluster that it needs.
type part struct {
	name          string
	nodes, shards int
	measure       func(context.Context, *testCluster, *report) error
	// run starts the demos of a part that needs several, or has flags for them. nil: one demo, with nodes and shards.
	run func(context.Context, part, config) *report
}

var parts = []part{
	{name: "churn", nodes: 4, shards: 6, measure: churn}, // a move needs a node without a replica
	{name: "spread", nodes: 4, shards: 1, measure: spread},
	{name: "join", nodes: 3, shards: 16, measure: join},
	{name: "death", nodes: 3, measure: death, run: runDeath},
	{name: "leases", nodes: 3, shards: 48, measure: leases},
	{name: "quota", nodes: 3, shards: 1, measure: quota},
	{name: "scale", measure: scaleOut, run: runScaleOut},
	{name: "wide", run: runWide},
	{name: largePart, run: runLarge},
}

// task is what the process within the demo has to measure.
type task struct {
	Part  string `json:"part"`
	Scale scale  `json:"scale"`
}

const (
	// taskVariable is the environment variable with the task. It is set only within the demo.
	// commandVariable contains the path of this program, for the shell of the demo.
	taskVariable    = "ELASTIC_TASK"
	commandVariable = "ELASTIC_COMMAND"
	// partTimeout bounds a part, in addition to its busy time. demoStopTimeout is the time that an
	// interrupted demo has to stop the cluster.
	partTimeout     = 15 * time.Minute
	demoStopTimeout = time.Minute
)

// runInDemo starts a demo, which runs this program again to measure the part, and returns the
// report. If the part cannot be measured, the report says so.
func (p *part) runInDemo(ctx context.Context, cfg config) *report {
	r := &report{Part: p.name}
	fail := func(err error) *report {
		r.fail("not measured: %v", err)
		return r
	}
	self, err := os.Executable()
	if err != nil {
		return fail(err)
	}
	text, err := json.Marshal(task{Part: p.name, Scale: cfg.scale})
	if err != nil {
		return fail(err)
	}
	cmd := subprocess.Command(ctx, cfg.binary, "demo", "--nodes", strconv.Itoa(p.nodes), "--shards", strconv.Itoa(p.shards), "--exec", `exec "$`+commandVariable+`"`)
	cmd.Env = append(cmd.Env, taskVariable+"="+string(text), commandVariable+"="+self)
	cmd.Stderr = os.Stderr
	// The demo has a process group of its own, so that Ctrl-C reaches it only through Cancel. It
	// then stops its nodes and removes its folder.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = demoStopTimeout
	out, err := cmd.Output()
	if err != nil {
		return fail(err)
	}
	if err := json.Unmarshal(out, r); err != nil {
		return fail(err)
	}
	return r
}
