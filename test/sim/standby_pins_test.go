package sim

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

// pinned runs a scenario in which two thirds of the keys have a pin each, so their rows are staged in deposits. No
// command may have such a key beside the rows of another pin, or bring it to the meta shard.
func pinned(body func(*clusterPair)) func(*clusterPair) {
	return func(x *clusterPair) {
		var keys [][]byte
		for i, key := range x.run.workload.keys {
			if i%3 == 0 {
				continue
			}
			set, err := x.pins.With(&pins.Pin{Prefix: string(key[1:2]), Locality: "region=eu"})
			x.Require(err == nil, "pinning %q: %v", key, err)
			x.pins, keys = set, append(keys, key)
		}
		body(x)
		sent := slices.Concat(x.source.sent, x.standby.sent)
		for _, c := range sent {
			for _, key := range keys {
				toItsPin := c.Kind == role.KindReplay && bytes.HasPrefix(c.Key, key[:2])
				x.Require(toItsPin || !bytes.Contains(c.Value, key), "a %s of %q has %q", c.Kind.Name(), c.Key, key)
			}
		}
		isDeposit := func(c shard.Command) bool { return c.IsAboutDeposit() }
		x.Require(slices.ContainsFunc(sent, isDeposit), "no rows were deposited")
	}
}

// standbyDepositsOnFullDisks stores no further rows in a deposit, but empties one, because a promotion waits for that.
func standbyDepositsOnFullDisks(x *clusterPair) {
	x.punctual = true
	x.followFor(0)
	for _, n := range x.standby.cluster.nodes {
		n.disk.free.Store(reserveBytes)
	}
	x.Sleep(8 * time.Second)
	c := x.standby.sent[slices.IndexFunc(x.standby.sent, func(c shard.Command) bool { return c.IsAboutDeposit() })]
	standby := x.process(x.Script).at(x.standby)
	_, err := standby.send(c)
	x.Require(errors.As(err, new(*shard.DiskFullError)), "a full disk takes a deposit: %v", err)
	c.Value = nil
	_, err = standby.send(c)
	x.Require(err == nil, "a full disk does not empty a deposit: %v", err)
	for _, n := range x.standby.cluster.nodes {
		n.disk.free.Store(1 << 40)
	}
}
