package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/test/compare/load"
	"github.com/kiloraft/kiloraft/test/internal/proxy"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// The steps of the part standby.
const followStep, rateStep, promoteStep = "follow", "rate", "promote"

const (
	// lagGoalSeconds is the lag from which a standby counts as behind.
	lagGoalSeconds = 2
	// standbyTimeout bounds the wait for a copy, or for a standby that is behind.
	standbyTimeout = 30 * time.Minute
)

// standbyConfig holds the flags of the part standby.
type standbyConfig struct {
	retention              time.Duration
	steps                  []string
	nodes, rateNodes       []int
	duration, rateDuration time.Duration
	sizesMiB               []int
}

func (c *config) addStandbyFlags(f *flags) {
	bounded(f, &c.standby.retention, "retention", defaultRetention, 10*time.Second, 12*time.Hour,
		"the part standby has this `DURATION` as kv.retention")
	s := &c.standby
	f.choices(&s.steps, "standby", []string{followStep, rateStep, promoteStep},
		"measure these `STEPS` of the part standby, with each of -stores as the source")
	f.numbers(&s.nodes, "standby-nodes", "3000", 1, 1_000_000, "the step follow runs these `NUMBERS` of nodes")
	bounded(f, &s.duration, "standby-duration", 30*time.Minute, time.Second, 24*time.Hour,
		"the step follow runs each number of nodes for `DURATION`")
	f.numbers(&s.rateNodes, "standby-rate-nodes", "5000,10000,15000,20000,30000,45000", 1, 1_000_000,
		"the step rate runs these `NUMBERS` of nodes, until the standby falls behind")
	bounded(f, &s.rateDuration, "standby-rate-duration", 30*time.Second, time.Second, time.Hour,
		"the step rate runs each number of nodes for `DURATION`")
	f.numbers(&s.sizesMiB, "standby-mib", "1,1024", 1, 4096, "the step promote fills the source to these `SIZES` in MiB")
}

// sizes returns nil unless a step is selected.
func (s standbyConfig) sizes(step string) []int {
	if !slices.Contains(s.steps, step) {
		return nil
	}
	return map[string][]int{followStep: s.nodes, rateStep: s.rateNodes, promoteStep: s.sizesMiB}[step]
}

func (s standbyConfig) checkMachine() error {
	const followingMiB = 1024
	return checkSpace("standby", 2*mebibyte*uint64(slices.Max(append(s.sizes(promoteStep), followingMiB))))
}

func (c *config) standbyTime() time.Duration {
	s := c.standby
	total := times(len(s.sizes(followStep)), startAndStop+s.duration) +
		times(len(s.sizes(rateStep)), startAndStop+s.rateDuration)
	for _, size := range s.sizes(promoteStep) {
		total += startAndStop + times(3*uint64(size)*mebibyte/fillBytesPerSecond, time.Second)
	}
	return times(len(c.standbySources()), total)
}

func (c *config) standbySources() []system { return c.pairWith(c.defaultKiloraft()) }

// measureStandby gives each size of each step a new source and a new standby.
func (c *config) measureStandby(ctx context.Context, r *report, source system) error {
	for _, step := range []struct {
		name, unit string
		measure    func(*standbyRun, context.Context, int) error
	}{
		{followStep, "nodes", (*standbyRun).measureFollowing},
		{rateStep, "nodes", (*standbyRun).measureRate},
		{promoteStep, "MiB", (*standbyRun).measurePromotion},
	} {
		for _, size := range c.standby.sizes(step.name) {
			title := fmt.Sprintf("%s, %s %s: ", step.name, words.Count(size), step.unit)
			run := &standbyRun{config: c, system: source}
			run.note = func(name string, value float64) { r.Standby.note(source.name, title+name, value) }
			err := run.start(ctx)
			if err == nil {
				err = step.measure(run, ctx, size)
			}
			if err := errors.Join(err, run.stop()); err != nil {
				return fmt.Errorf("%s%w", title, err)
			}
			if run.fellBehind {
				break
			}
		}
	}
	return nil
}

// standbyRun is a source and its standby. The commands of the standby reach the source with a delay.
type standbyRun struct {
	*config
	system system // of the source
	note   func(name string, value float64)

	source, target *cluster
	link           *proxy.Proxy
	from           []string            // the source's addresses behind link
	follower       *subprocess.Process // `standby run`
	fellBehind     bool                // in the step rate
}

func (r *standbyRun) start(ctx context.Context) (err error) {
	r.link = proxy.New(clusterNodes, rand.New(rand.NewPCG(0, 0)))
	if r.source, err = newCluster(); err != nil {
		return err
	}
	if r.system.name != etcdSystem {
		r.source.proxy = r.link // Kiloraft's client also calls the addresses that nodes advertise
	}
	if err := r.system.start(ctx, r.source, readyTimeout); err != nil {
		return err
	}
	for i, n := range r.source.Nodes {
		address, err := r.link.ServeLoopback(i+1, n.Address, r.source.processOf)
		if err != nil {
			return err
		}
		r.from = append(r.from, address)
		r.link.Delay(proxy.Between([]int{proxy.External}, []int{i + 1}), r.roundTrip/2)
	}
	if r.target, err = newCluster(); err != nil {
		return err
	}
	r.target.initFlags = []string{"--standby"}
	return r.defaultKiloraft().start(ctx, r.target, readyTimeout)
}

// stop also works after a start that has failed.
func (r *standbyRun) stop() (err error) {
	if r.follower != nil {
		r.follower.Kill()
	}
	for _, c := range []*cluster{r.source, r.target} {
		if c != nil {
			c.Stop(syscall.SIGKILL)
			err = errors.Join(err, c.stop())
		}
	}
	r.link.Close()
	return err
}

// spawn starts a command of `kiloraft standby` that calls both clusters.
func (r *standbyRun) spawn(ctx context.Context, verb string, flags ...string) (*subprocess.Process, error) {
	cmd := subprocess.Command(ctx, r.kiloraft, "standby", verb, "--from", strings.Join(r.from, ","),
		"--endpoints", strings.Join(r.target.endpoints(), ","))
	cmd.Args = append(cmd.Args, flags...)
	return subprocess.Start(cmd, filepath.Join(r.target.Dir, verb+".log"))
}

// endError waits for a command, and describes its end.
func endError(p *subprocess.Process) error {
	return fmt.Errorf("the command has ended (%v): %s", p.State(), subprocess.LastLines(p.Log(), 5))
}

type standbyStatus struct {
	State      string  `json:"state"`
	LagSeconds float64 `json:"lag_seconds"`
}

// status fails if the command that drives the standby has ended.
func (r *standbyRun) status(ctx context.Context, driver *subprocess.Process) (s standbyStatus, err error) {
	if !driver.Running() {
		return s, endError(driver)
	}
	err = r.target.Command(ctx, &s, r.target.commandLine("standby", "status")...)
	return s, err
}

// follow starts `standby run`, and waits for the end of its copy. The command runs until stop.
func (r *standbyRun) follow(ctx context.Context) (err error) {
	if r.follower, err = r.spawn(context.WithoutCancel(ctx), "run"); err != nil {
		return err
	}
	return r.awaitCaughtUp(ctx)
}

// awaitCaughtUp returns when the standby has all earlier writes of the source, and is not behind.
func (r *standbyRun) awaitCaughtUp(ctx context.Context) error {
	for began := time.Now(); bench.Sleep(ctx, lagInterval); {
		waited := time.Since(began)
		s, err := r.status(ctx, r.follower)
		if err != nil || (s.State == "following" && s.LagSeconds < min(lagGoalSeconds, waited.Seconds())) {
			return err
		}
		if waited > standbyTimeout {
			return fmt.Errorf("the standby does not catch up: %+v: %s", s, subprocess.LastLines(r.follower.Log(), 3))
		}
	}
	return ctx.Err()
}

func (r *standbyRun) noteFollowerMemory() error {
	usage, err := load.ReadUsage([]int{r.follower.ID()})
	if err == nil {
		r.note("peak memory of `standby run`, MiB", float64(usage.PeakMemory)/mebibyte)
	}
	return err
}

// verify runs `standby verify` on a standby that has caught up.
func (r *standbyRun) verify(ctx context.Context) error {
	if err := errors.Join(r.awaitCaughtUp(ctx), r.source.exitError(), r.target.exitError()); err != nil {
		return err
	}
	began := time.Now()
	p, err := r.spawn(ctx, "verify")
	if err != nil {
		return err
	}
	if err := p.Wait(); err != nil {
		return fmt.Errorf("verifying: %w", endError(p))
	}
	r.note("`standby verify` passes after, s", time.Since(began).Seconds())
	return nil
}

func (r *report) standbyTable() table {
	rows := table{{"standby", "of etcd", "of Kiloraft"}}
	for _, f := range r.Standby {
		etcd, kiloraft := median(f.Values[etcdSystem]), median(f.Values[kiloraftName])
		rows = append(rows, []string{f.Name, numberText(etcd), numberText(kiloraft)})
	}
	return rows
}
