package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

const usagePart = "usage"

// usageAnswer is a part of what `kiloraft usage -o json` prints.
type usageAnswer struct {
	Prefix      string
	Keys, Bytes float64
	Children    []usageAnswer
}

// usageKey returns key i of n. Tenant k has the keys from (k/40)² n on, in 7 spaces.
func usageKey(i, n int) []byte {
	return fmt.Appendf(nil, "/t%02d/space%d/%08d", int(40*math.Sqrt(float64(i)/float64(n))), i%7, i)
}

// usageValueBytes is skewed: most values are small, one in 50 has 2 KiB, and one in 100,003 has 1 MiB.
func usageValueBytes(i int) int {
	switch {
	case i%100_003 == 0:
		return 1 << 20
	case i%50 == 0:
		return 2 << 10
	}
	return 20 + i%100
}

// measureUsage compares estimates with exact figures, in one shard: after filling, after overwrites and deletes, and after a restart.
func (c *config) measureUsage(ctx context.Context, r *report) error {
	s, n := c.plainKiloraft(), c.usageKeys
	return withCluster(ctx, s, func(cluster *cluster) error {
		if err := c.keepShards(ctx, cluster); err != nil {
			return err
		}
		put := func(i, valueBytes int) client.BatchOp { return client.PutOp(usageKey(i, n), make([]byte, valueBytes)) }
		for _, step := range []struct {
			name string
			run  func() error
		}{
			{"filled", func() error {
				return writeUsageKeys(ctx, cluster, n, func(i int) client.BatchOp { return put(i, usageValueBytes(i)) })
			}},
			{"after overwrites and deletes", func() error {
				return writeUsageKeys(ctx, cluster, n/5, func(i int) client.BatchOp {
					if i%2 == 0 {
						return client.DeleteOp(usageKey(i, n))
					}
					return put(i, usageValueBytes(i+1)+300)
				})
			}},
			{"right after a restart", func() error { return (&largeTurn{c, &r.Usage, s, cluster}).restartAll(ctx) }},
		} {
			if err := step.run(); err != nil {
				return err
			}
			if err := c.compareUsage(ctx, cluster, func(name string, value float64) { r.Usage.note(s.name, step.name+": "+name, value) }); err != nil {
				return err
			}
		}
		return nil
	})
}

func writeUsageKeys(ctx context.Context, cluster *cluster, n int, op func(i int) client.BatchOp) error {
	const batchKeys, batchesMax = 500, 8
	c, err := client.Open(ctx, client.Options{Endpoints: cluster.endpoints()})
	if err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(batchesMax)
	for first := 0; first < n && ctx.Err() == nil; first += batchKeys {
		group.Go(func() error {
			var b client.BatchRequest
			for i := first; i < min(first+batchKeys, n); i++ {
				b.Then = append(b.Then, op(i))
			}
			_, err := c.Batch(ctx, b)
			return err
		})
	}
	return errors.Join(group.Wait(), c.Close())
}

// compareUsage notes the times, and the largest error of the total and of each child with 2 % of its bytes.
func (c *config) compareUsage(ctx context.Context, cluster *cluster, note func(name string, value float64)) error {
	worst := 0.0
	for _, prefix := range []string{"", "/t1"} {
		var answers [2]usageAnswer
		for i, flag := range []string{"--exact=false", "--exact"} {
			began := time.Now()
			text, err := subprocess.Command(ctx, c.kiloraft, "usage", prefix, flag, "--top", "40", "-o", "json", "--endpoints", cluster.Nodes[0].Address).Output()
			if err = errors.Join(err, json.Unmarshal(text, &answers[i])); err != nil {
				return fmt.Errorf("kiloraft usage %q %s: %w", prefix, flag, err)
			}
			if prefix == "" {
				note([]string{"an estimate, ms", "--exact, ms"}[i], time.Since(began).Seconds()*1e3)
			}
		}
		estimates, exact := append(answers[0].Children, answers[0]), answers[1]
		for _, want := range append(exact.Children, exact) {
			var got usageAnswer
			if i := slices.IndexFunc(estimates, func(a usageAnswer) bool { return a.Prefix == want.Prefix }); i >= 0 {
				got = estimates[i]
			}
			if want.Bytes >= 0.02*exact.Bytes {
				worst = max(worst, math.Abs(got.Keys/want.Keys-1), math.Abs(got.Bytes/want.Bytes-1))
			}
		}
	}
	note("the largest error, %", 100*worst)
	return nil
}

func (r *report) usageTable() [][]string {
	rows := [][]string{{"usage", kiloraftName}}
	for _, f := range r.Usage {
		rows = append(rows, []string{f.Name, numberText(median(f.Values[kiloraftName]))})
	}
	return rows
}
