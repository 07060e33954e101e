package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

const (
	etcdQuotaBytes = 8 << 30
	// growthTimeout bounds a start, a call, and the wait for a node to come to rest.
	growthTimeout = 30 * time.Minute
)

// growthConfig holds the flags of the part growth.
type growthConfig struct {
	steps      []string
	sizes      []int
	valueBytes int
	random     bool
	dir        string
	nodeFlags  string
	idle       time.Duration
	profile    time.Duration
}

func (c *config) addGrowthFlags(f *flags) {
	g := &c.growth
	f.choices(&g.steps, "growth", []string{"fill", "loads", "idle", "report"},
		"take these `STEPS` of the part growth; report alone prints the kept results")
	f.numbers(&g.sizes, "growth-keys", "3000000,30000000,300000000", growthUpdates, 2_000_000_000,
		"the part growth has a store for each of these `NUMBERS` of keys")
	bounded(f, &g.valueBytes, "growth-bytes", 48, 1, 64<<10, "the part growth writes random values of `N` bytes")
	f.BoolVar(&g.random, "growth-random", false, "the part growth fills in a random order of the keys")
	f.StringVar(&g.dir, "growth-dir", filepath.Join(os.TempDir(), "kiloraft-growth"),
		"the part growth keeps its stores and results in this `FOLDER`")
	f.StringVar(&g.nodeFlags, "growth-flags", "", "the part growth starts Kiloraft with these `FLAGS`")
	bounded(f, &g.idle, "growth-idle", 10*time.Minute, time.Second, 24*time.Hour,
		"the part growth leaves its nodes idle for `DURATION`")
	bounded(f, &g.profile, "growth-profile", 0, 0, 100*time.Second,
		"the part growth profiles Kiloraft's CPU for the first `DURATION` of each load, and its heap after it")
}

func (g *growthConfig) has(step string) bool { return slices.Contains(g.steps, step) }

// folder has the stores that differ only in system and size.
func (g *growthConfig) folder() string {
	if g.random {
		return filepath.Join(g.dir, fmt.Sprintf("%dB-random", g.valueBytes))
	}
	return filepath.Join(g.dir, fmt.Sprintf("%dB-ascending", g.valueBytes))
}

// diskBytes estimates the space that some keys take.
func (g *growthConfig) diskBytes(system string, keys int) uint64 {
	if system == etcdSystem {
		return uint64(keys) * uint64(growthKeyBytes+g.valueBytes+64) * 3 / 2 // its pages are not full
	}
	return uint64(keys) * uint64(growthKeyBytes+g.valueBytes+16)
}

// growthStores returns the stores that the flags select, with what earlier runs have kept.
func (c *config) growthStores() (stores []*growthStore, err error) {
	for _, keys := range slices.Compact(slices.Sorted(slices.Values(c.growth.sizes))) {
		for _, system := range c.pair() {
			if system.name == etcdSystem && c.growth.diskBytes(etcdSystem, keys) > etcdQuotaBytes {
				continue
			}
			s := &growthStore{config: c}
			s.dir = filepath.Join(c.growth.folder(), fmt.Sprint(strings.ToLower(system.name), "-", keys))
			s.growthResult = growthResult{System: system.name, Keys: keys, Figures: map[string][]float64{}}
			if err := s.read(filepath.Join(s.dir, growthResultFile)); err != nil && !errors.Is(err, os.ErrNotExist) {
				return nil, err
			}
			stores = append(stores, s)
		}
	}
	return stores, nil
}

// checkGrowthSpace returns an error if the disk has no room for the keys that are still to be written.
func (c *config) checkGrowthSpace() error {
	stores, err := c.growthStores()
	if err != nil || !c.growth.has("fill") {
		return err
	}
	var need uint64
	for _, s := range stores {
		if s.Filled < s.Keys {
			need += c.growth.diskBytes(s.System, s.Keys-s.Filled)*11/10 + 512<<20 // with compactions and logs
		}
	}
	if err := os.MkdirAll(c.growth.dir, 0o755); err != nil {
		return err
	}
	free, err := load.FreeSpace(c.growth.dir)
	if err == nil && free < need {
		return fmt.Errorf("the part growth needs %.1f GB more in %s, and %.1f GB are free; make room, choose another "+
			"disk with -growth-dir, or lower -growth-keys", float64(need)/1e9, c.growth.dir, float64(free)/1e9)
	}
	return err
}

func (c *config) growthTime() (total time.Duration) {
	stores, _ := c.growthStores() // checkGrowthSpace reports the error
	for _, s := range stores {
		if c.growth.has("fill") {
			total += times(s.Keys-s.Filled, 9*time.Microsecond+times(c.growth.valueBytes, 15*time.Nanosecond))
		}
		if c.growth.has("loads") {
			total += times(c.rounds, startAndStop)
		}
	}
	if c.growth.has("idle") {
		total += c.growth.idle
	}
	return total
}

// measureGrowth also reports the stores that only earlier runs have measured.
func (c *config) measureGrowth(ctx context.Context, r *report) (err error) {
	var stepErr error
	if c.growth.has("fill") || c.growth.has("loads") || c.growth.has("idle") {
		stepErr = c.takeGrowthSteps(ctx)
	}
	r.Growth, err = readGrowthResults(c.growth.folder())
	if err == nil && stepErr == nil && len(r.Growth) == 0 {
		err = fmt.Errorf("%s has no results; take the step fill, with a size that the stores hold", c.growth.folder())
	}
	return errors.Join(stepErr, err)
}

func (c *config) takeGrowthSteps(ctx context.Context) error {
	stores, err := c.growthStores()
	if err != nil {
		return err
	}
	for _, s := range stores {
		if s.Filled < s.Keys && !c.growth.has("fill") {
			return fmt.Errorf("%s has only %s keys; add the step fill to -growth", s.dir, words.Count(s.Filled))
		}
		if err := s.withNode(ctx, s.dir, s.fillAndSettle); err != nil {
			return err
		}
		for round := 0; round < c.rounds && c.growth.has("loads"); round++ {
			if err := s.withClone(ctx, s.measureLoads); err != nil {
				return err
			}
		}
	}
	if !c.growth.has("idle") {
		return nil
	}
	// The nodes idle side by side. They start in turn, so that none delays what another does before it is ready.
	group, ctx := errgroup.WithContext(ctx)
	for _, s := range stores {
		started := make(chan struct{})
		group.Go(func() error {
			return s.withNode(ctx, s.dir, func(ctx context.Context) error {
				close(started)
				return s.measureIdling(ctx)
			})
		})
		select {
		case <-started:
		case <-ctx.Done():
			return errors.Join(group.Wait(), ctx.Err())
		}
	}
	return group.Wait()
}
