package main

import (
	"context"
	"errors"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/bench"
)

func TestFloodKeepsItsScheduleWhileTheStoreStalls(t *testing.T) {
	for _, c := range []struct {
		name           string
		stallEnd       time.Duration // the stall begins at 1 s, and the flood ends at 12 s
		good, recovery float64
	}{
		{"no stall", 0, 20, 0},
		{"until after the flood", 15 * time.Second, 0, 4.2},
		{"forever", time.Hour, 0, -1},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			f := &flood{send: func(ctx context.Context) error {
				if at := time.Since(began); at >= time.Second && at < c.stallEnd {
					<-ctx.Done()
				}
				return ctx.Err()
			}}
			r, err := f.run(t.Context(), 20, 10*time.Second)
			if err != nil || r.OfferedPerSec != 20 || r.GoodPerSec != c.good ||
				math.Abs(r.RecoverySeconds-c.recovery) > 0.01 {
				t.Errorf("%s: %+v, %v", c.name, r, err)
			}
		})
	}
}

func TestFloodRetriesOnce(t *testing.T) {
	attempts := 0
	f := &flood{send: func(context.Context) error {
		attempts++
		return errors.New("rejected")
	}}
	if _, err := f.Put(t.Context(), nil, nil); err == nil || attempts != 2 {
		t.Errorf("%d attempts, %v", attempts, err)
	}
}

func TestElectionIsLostOnlyAfterTheRenewDeadline(t *testing.T) {
	for outage, want := range map[time.Duration]time.Duration{5 * time.Second: time.Minute, time.Hour: renewDeadline} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			began := time.Now()
			holdElection(ctx, func(ctx context.Context) bool {
				return bench.Sleep(ctx, time.Millisecond) && time.Since(began) > outage
			})
			if held := time.Since(began); held != want {
				t.Errorf("with an outage of %v, the election was held for %v", outage, held)
			}
		})
	}
}

func TestOverloadReportShowsACollapseAtTheRealLoad(t *testing.T) {
	peak := overloadFigures{System: etcdSystem, Quota: 25, PeakPerSec: 100}
	f := peak
	f.Factor, f.MemoryPeak, f.Lost = 10, 300<<20, losses{1, 2, 3}
	f.floodResult = floodResult{OfferedPerSec: 500, RecoverySeconds: -1}
	r := &report{Overload: []overloadFigures{peak, f}}
	row := strings.Join(r.overloadTable()[2], "|")
	if row != "etcd, 0.25 cores|5.0×|500|0|0%|–|300|over 10|1 / 2 / 3" {
		t.Error(row)
	}
	const middleOfTheXAxis = `<circle cx="362" cy="306"`
	if svg := string(r.overloadChart()); !strings.Contains(svg, middleOfTheXAxis) {
		t.Error(svg)
	}
}
