package router_test

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/router/routertest"
)

func TestRouterThatWantsAVersionHearsOfItsFinalization(t *testing.T) {
	cluster := routertest.NewCluster(1, 3, 1)
	cluster.Version = clusterversion.V15
	w := newHarness(t, cluster)
	w.warm()
	requestFor := func(seconds int) (active bool, questions uint64) {
		before := w.router.Stats().InfoRequests
		for range seconds {
			active = w.router.RequestVersion(clusterversion.V16)
			w.env.Advance(time.Second)
		}
		return active, w.router.Stats().InfoRequests - before
	}
	if active, questions := requestFor(100); active || questions > 2*3 {
		t.Errorf("before the finalization: active %t, %d questions", active, questions)
	}
	cluster.Version = clusterversion.V16
	if active, _ := requestFor(62); !active {
		t.Error("the router has not heard of the finalization")
	}
	if _, questions := requestFor(100); questions != 0 {
		t.Errorf("%d questions after it", questions)
	}
}
