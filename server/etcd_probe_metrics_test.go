package server

import (
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/clusterid"
)

func TestSeriesOfPeersFollowTheirMemberIDs(t *testing.T) {
	const v15, v16 = clusterversion.V15, clusterversion.V16
	gate := clusterversion.NewGate(clusterversion.State{Newest: v16, Minimum: v15, Active: v15})
	m, registry := newProbeMetrics(clusterid.New(0x5f3a9c01<<32, 0, true), gate), prometheus.NewRegistry()
	registry.MustRegister(collector(func(out scrape) { m.collect(out, 1, map[shard.NodeID]string{2: "n2:1"}) }))
	expect := func(local, remote string) {
		t.Helper()
		succeed(registry.Gather())
		m.ProbeSent(2, true)
		m.ProbeAnswered(2, time.Millisecond)
		var labels []string
		for _, family := range succeed(registry.Gather()) {
			for _, series := range family.Metric {
				for _, label := range series.Label {
					labels = append(labels, label.GetValue())
				}
			}
		}
		if want := []string{local, remote, remote, remote}; !slices.Equal(labels, want) {
			t.Errorf("the labels are %v, want %v", labels, want)
		}
	}
	expect("5f3a9c0100000001", "5f3a9c0100000002")
	gate.Raise(v16, v16)
	expect("15f3a900000001", "15f3a900000002")
}
