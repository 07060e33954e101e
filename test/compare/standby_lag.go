package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/bench/kubernetes"
)

// storePeriods is the number of figures for the standby's store. Each is a mean, because the size swings.
const storePeriods = 10

// standbySample is taken every lagInterval on average.
type standbySample struct {
	elapsed    time.Duration
	lagSeconds float64
	space      diskSpace
}

func (r *standbyRun) measureFollowing(ctx context.Context, nodes int) error {
	if retention := r.config.standby.retention; retention != defaultRetention {
		if err := r.command(ctx, r.target, "settings", "set", "kv.retention", retention.String()); err != nil {
			return err
		}
	}
	samples, err := r.runKubernetes(ctx, nodes, r.standby.duration)
	if err != nil {
		return err
	}
	r.noteStore("a standby node's store", samples, func(s diskSpace) int64 { return s.data + s.other })
	r.noteStore("its tables and blob files", samples, func(s diskSpace) int64 { return s.data })
	return errors.Join(r.verify(ctx), r.noteFollowerMemory())
}

func (r *standbyRun) noteStore(name string, samples []standbySample, bytes func(diskSpace) int64) {
	period := r.standby.duration / storePeriods
	var sums, counts [storePeriods]float64
	for _, s := range samples {
		i := min(s.elapsed/period, storePeriods-1)
		sums[i] += float64(bytes(s.space)) / clusterNodes / mebibyte
		counts[i]++
	}
	for i, sum := range sums {
		r.note(name+" up to "+durationText(times(i+1, period))+", MiB", sum/counts[i])
	}
}

// measureRate judges by the last quarter of the load, so that a stall from which the standby recovers does not count.
func (r *standbyRun) measureRate(ctx context.Context, nodes int) error {
	samples, err := r.runKubernetes(ctx, nodes, r.standby.rateDuration)
	if err != nil {
		return err
	}
	lag := median(sortedLags(samples[len(samples)*3/4:]))
	r.note("lag in the last quarter, s", lag)
	r.fellBehind = lag >= lagGoalSeconds
	return errors.Join(r.verify(ctx), r.noteFollowerMemory())
}

// runKubernetes runs `kiloraft bench kubernetes` at the source. The standby copies its objects before the load begins.
func (r *standbyRun) runKubernetes(ctx context.Context, nodes int, d time.Duration) ([]standbySample, error) {
	var samples []standbySample
	sampling, ctx := errgroup.WithContext(ctx)
	k := kubernetesDefaults(r.kubernetesVersion)
	k.Endpoints, k.Nodes, k.Duration, k.Keep = r.source.endpoints(), nodes, d, true
	k.Ready = func() {
		err := r.follow(ctx)
		sampling.Go(func() error {
			if err == nil {
				bench.Sleep(ctx, k.Warmup)
				samples, err = r.sample(ctx, d)
			}
			return err
		})
	}
	var result *kubernetes.Report
	sampling.Go(func() (err error) {
		result, err = kubernetes.Run(ctx, k)
		return err
	})
	if err := sampling.Wait(); err != nil {
		return nil, err
	}
	if result.Violations() > 0 {
		return nil, result.Err()
	}
	if len(samples) == 0 {
		return nil, errors.New("the load has not begun")
	}
	lags := sortedLags(samples)
	r.note("writes due/s", k.WritesPerSecond())
	r.note("writes served/s", result.OpsPerSec)
	r.note("failed requests", float64(result.Errors))
	r.note("median lag, s", median(lags))
	r.note("p99 of lag, s", lags[len(lags)*99/100])
	r.note("longest lag, s", slices.Max(lags))
	return samples, nil
}

func (r *standbyRun) sample(ctx context.Context, d time.Duration) (samples []standbySample, err error) {
	const samplesPerLog = int(time.Minute / lagInterval)
	// The pauses are random, or the samples would fall into step with the timers of `standby run`.
	for began := time.Now(); time.Since(began) < d; bench.Sleep(ctx, lagInterval/2+rand.N(lagInterval)) {
		status, err := r.status(ctx, r.follower)
		if err != nil {
			return nil, err
		}
		s := standbySample{time.Since(began), status.LagSeconds, r.target.diskSpace()}
		samples = append(samples, s)
		if len(samples)%samplesPerLog == 0 {
			lag := slices.Max(sortedLags(samples[len(samples)-samplesPerLog:]))
			logf("%-10s  %5.0f s  lag up to %.2f s, %d MiB in a standby node's store",
				r.system.name, s.elapsed.Seconds(), lag, (s.space.data+s.space.other)/clusterNodes/mebibyte)
		}
	}
	return samples, nil
}

func sortedLags(samples []standbySample) (seconds []float64) {
	for _, s := range samples {
		seconds = append(seconds, s.lagSeconds)
	}
	slices.Sort(seconds)
	return seconds
}
