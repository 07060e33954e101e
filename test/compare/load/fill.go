package load

import (
	"context"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/client"
)

const (
	// fillClients write all keys.
	fillClients = 16
	// fillTimeout bounds one call, which may meet a store that waits for its compactions.
	fillTimeout    = time.Minute
	sampleInterval = 100 * time.Millisecond
	fillSections   = 10
)

// fill writes all keys. It returns the keys per second of each tenth of them.
func fill(ctx context.Context, store Client, c bench.Config) ([]float64, error) {
	var rates fillRates
	c.Load, c.Clients, c.Duration, c.Timeout = true, fillClients, time.Millisecond, fillTimeout
	c.ProgressInterval, c.Progress = sampleInterval, func(p bench.Progress) {
		if p.Phase == "load" {
			rates.sample(p.Elapsed.Seconds(), float64(p.Done)/float64(p.Keys)*fillSections)
		}
	}
	if _, err := bench.Run(ctx, store, c); err != nil {
		return nil, err
	}
	return rates.perSecond(float64(c.Keys) / fillSections), nil
}

// singlePuts is a client that writes each pair with a put of its own.
type singlePuts struct{ Client }

func (s singlePuts) MultiPut(ctx context.Context, pairs []client.KeyValue, _ ...client.CallOption) ([]client.Revision, []error) {
	revisions, errs := make([]client.Revision, len(pairs)), make([]error, len(pairs))
	var all sync.WaitGroup
	for i, p := range pairs {
		all.Go(func() { revisions[i], errs[i] = s.Put(ctx, p.Key, p.Value) })
	}
	all.Wait()
	return revisions, errs
}

// fillRates finds the times at which the sections of a fill have ended.
type fillRates struct {
	seconds, sections float64   // of the last sample
	ends              []float64 // in seconds
}

// sample notes how many sections were done at a time. Between two samples the rate is taken as even.
func (f *fillRates) sample(seconds, sections float64) {
	for next := float64(len(f.ends) + 1); next <= sections; next++ {
		f.ends = append(f.ends, f.seconds+(seconds-f.seconds)*(next-f.sections)/(sections-f.sections))
	}
	f.seconds, f.sections = seconds, sections
}

func (f *fillRates) perSecond(sectionKeys float64) (rates []float64) {
	start := 0.0
	for _, end := range f.ends {
		rates, start = append(rates, sectionKeys/(end-start)), end
	}
	return rates
}
