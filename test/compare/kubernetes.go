package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/bench/kubernetes"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

// searchSteps is about how many steps the search for the limit takes.
const searchSteps = 9

// kubernetesRun is a run of the generator of `kiloraft bench kubernetes`.
type kubernetesRun struct {
	System string             `json:"system"`
	Report *kubernetes.Report `json:"report"`
}

// kubernetesDefaults returns the defaults of `kiloraft bench kubernetes`, with the version that a run has chosen. If it
// has none, that is 1.33, with which the published figures were measured and the thresholds tuned.
func kubernetesDefaults(chosen kubernetes.Version) kubernetes.Config {
	k := kubernetes.DefaultConfig()
	k.Version = cmp.Or(chosen, kubernetes.Version133)
	return k
}

// kubernetesConfig returns the defaults of `kiloraft bench kubernetes --find-limit` if -seconds has its default.
func (c *config) kubernetesConfig(cluster *cluster) kubernetes.Config {
	k := kubernetesDefaults(c.kubernetesVersion)
	k.Endpoints, k.Nodes, k.Keep = cluster.endpoints(), c.kubernetesNodes, true
	k.Warmup, k.Duration = c.duration/2, c.kubernetesStep()
	return k
}

// kubernetesPartConfig is for the part kubernetes, whose default is the command's version.
func (c *config) kubernetesPartConfig(cluster *cluster) kubernetes.Config {
	k := c.kubernetesConfig(cluster)
	k.Version = cmp.Or(c.kubernetesVersion, kubernetes.DefaultConfig().Version)
	return k
}

func (c *config) kubernetesStep() time.Duration { return c.duration * 5 / 2 }

// measureKubernetes finds a system's limit, and measures its costs at the common size. Each gets a new cluster.
func (c *config) measureKubernetes(ctx context.Context, r *report, s system) error {
	if err := withCluster(ctx, s, func(cluster *cluster) error { return c.findLimit(ctx, r, s, cluster) }); err != nil {
		return err
	}
	return withCluster(ctx, s, func(cluster *cluster) error { return c.measureKubernetesCosts(ctx, r, s, cluster) })
}

func (c *config) findLimit(ctx context.Context, r *report, s system, cluster *cluster) error {
	k := c.kubernetesPartConfig(cluster)
	k.FindLimit = true
	k.Progress = func(p kubernetes.Progress) {
		if p.Phase == kubernetes.StepEnded {
			logf("%-10s  %v", s.name, p)
		}
	}
	result, err := kubernetes.Run(ctx, k)
	if err := errors.Join(cluster.exitError(), err, ctx.Err()); err != nil {
		return err
	}
	r.addKubernetesRun(s, result)
	r.Kubernetes.note(s.name, fmt.Sprintf("most nodes with both p99 below %v", k.Threshold), float64(result.Limit.Nodes))
	if result.Limit.Nodes > 0 {
		r.Kubernetes.note(s.name, "at that limit: writes/s", result.OpsPerSec)
		r.Kubernetes.note(s.name, "at that limit: lists that fell back", float64(result.ListsFellBack))
	}
	return nil
}

func (c *config) measureKubernetesCosts(ctx context.Context, r *report, s system, cluster *cluster) error {
	k := c.kubernetesPartConfig(cluster)
	k.Duration *= 2                            // so that it has a compaction
	costs := map[kubernetes.Phase]load.Costs{} // at the start of each phase
	var costsErr error
	k.Progress = func(p kubernetes.Progress) {
		if _, begun := costs[p.Phase]; !begun && costsErr == nil {
			costs[p.Phase], costsErr = load.ReadCosts(cluster.processes(), cluster.Dir)
		}
	}
	result, err := kubernetes.Run(ctx, k)
	if err := errors.Join(cluster.exitError(), err, ctx.Err(), costsErr); err != nil {
		return err
	}
	r.addKubernetesRun(s, result)
	before, measured := costs[kubernetes.Measuring]
	if !measured || result.Ops == 0 {
		return errors.New("no write was measured; raise -seconds or -kubernetes-nodes")
	}
	serverMicros, clientMicros, written := costs[kubernetes.Checking].PerOperation(before, result.Ops)
	note := func(name string, value float64) {
		r.Kubernetes.note(s.name, words.Count(uint64(k.Nodes))+" nodes: "+name, value)
	}
	note("writes/s", result.OpsPerSec)
	note("write p99, ms", result.Latency.P99)
	note("watch lag p99, ms", result.WatchLag.P99)
	note("consistent list p99, ms", result.ListLatency.P99)
	note("lists that fell back", float64(result.ListsFellBack))
	if len(result.Checks) > 0 && result.Checks[0].Outcome == kubernetes.PassDone {
		note("consistency check, MB/s", result.Checks[0].MBPerSec)
	}
	if result.Restart != nil && result.Restart.Outcome == kubernetes.PassDone {
		note("an apiserver's restart, s", result.Restart.Seconds)
	}
	note("failed requests", float64(result.Errors))
	note("servers' CPU per write, µs", serverMicros)
	note("generator's CPU per write, µs", clientMicros)
	note("bytes written per write", written)
	return nil
}

// addKubernetesRun keeps a run's whole report. Failed requests are a result, and broken promises an error.
func (r *report) addKubernetesRun(s system, result *kubernetes.Report) {
	r.KubernetesRuns = append(r.KubernetesRuns, kubernetesRun{s.name, result})
	if err := result.Err(); err != nil {
		logf("%-10s  %v", s.name, err)
	}
}
