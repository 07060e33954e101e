package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/client"
)

func TestGrowthWritesEachKeyOnce(t *testing.T) {
	for _, random := range []bool{false, true} {
		g, written := growthConfig{valueBytes: 4099, random: random}, map[string]int{}
		write := func(_ context.Context, pairs []client.KeyValue) error {
			for _, p := range pairs {
				written[string(p.Key)] += len(p.Value)
			}
			return nil
		}
		for _, chunk := range [][2]int{{0, 7}, {7, 1001}, {1001, 2000}} {
			for offset := range growthRanges {
				if err := g.fillRange(t.Context(), write, chunk[0]+offset, chunk[1]); err != nil {
					t.Fatal(err)
				}
			}
		}
		for i := range 2000 {
			if key := g.appendKey(nil, i); written[string(key)] != g.valueBytes || len(written) != 2000 {
				t.Fatalf("%s, one of %d keys, has got %d bytes", key, len(written), written[string(key)])
			}
		}
	}
}

func TestGrowthKeepsOtherResults(t *testing.T) {
	dir, r := t.TempDir(), &report{}
	for _, run := range []struct {
		flags, figure string
		value         float64
	}{
		{"", growthGetBytes, 30}, {"", growthMemory, 500}, {"-growth-keys 300000000", growthGetBytes, 450},
	} {
		c, err := readFlags(append(strings.Fields("-growth report "+run.flags), "-growth-dir", dir))
		if err != nil {
			t.Fatal(err)
		}
		stores, err := c.growthStores()
		for _, s := range stores {
			s.note(run.figure, run.value)
			err = errors.Join(err, os.MkdirAll(s.dir, 0o755), s.save(s.dir))
		}
		if err := errors.Join(err, c.measureGrowth(t.Context(), r)); err != nil {
			t.Fatal(err)
		}
	}
	text := fmt.Sprint(r.growthTable())
	for _, want := range []string{"etcd, 30,000,000 Kiloraft, 3,000,000",
		growthGetBytes + " 30 30 30 30 450 15.00 MISSED: 3×", growthMemory + " 500 500 500 500 500 1.00 1.25×"} {
		if !strings.Contains(text, want) {
			t.Errorf("the table lacks %q: %s", want, text)
		}
	}
}

func TestGrowthNeedsSpace(t *testing.T) {
	args := strings.Fields("-parts growth -growth-keys 2000000000 -growth-bytes 65536 -growth-dir")
	c, err := readFlags(append(args, t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	if err := c.checkMachine(); err == nil || !strings.Contains(err.Error(), "-growth-dir") {
		t.Error(err)
	}
}
