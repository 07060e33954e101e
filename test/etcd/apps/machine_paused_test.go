package apps

import (
	"fmt"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// pauseLengths has the minimum lengths of each check's pauses. A short pause ends as soon as the successors have
// accepted a write. In a long one, the other members also give up their connections to the guest. There are several,
// because a fault shows only if a request overtakes the news of the election.
var pauseLengths = []time.Duration{0, 0, 0, 5 * time.Second}

// TestMachinePaused pauses the virtual machine of a leader until it has been replaced. Its clock misses the pause, so
// it resumes with the rest of its lease.
func TestMachinePaused(t *testing.T) {
	cluster := startPausedCluster(t)
	run := func(name string, scenario func(pausedCluster)) {
		t.Run(name, func(t *testing.T) {
			c := cluster
			c.T = t
			scenario(c)
		})
	}
	run("get", getAfterPause)
	run("watch", watchThroughPause)
	run("revoked-user", putAfterRevocation) // last, because it enables authentication
}

// useGuest writes through the guest's member for a while. That wakes its shards, renews its leases, and has QEMU
// translate the code, which would otherwise take longer than the rest of a lease.
func (c pausedCluster) useGuest(client *clientv3.Client, keys ...string) {
	c.Helper()
	for range 10 {
		for _, key := range keys {
			c.must(client.Put(c.ctx(), key, "old"))
			c.must(client.Get(c.ctx(), key))
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func getAfterPause(c pausedCluster) {
	host, guest := c.client(hostMember, ""), c.client(guestMember, "")
	for _, length := range pauseLengths {
		var got *clientv3.GetResponse
		var err error
		c.pause(pause{
			shards: []int{metaShard, lowShard}, atLeast: length,
			cutOff: true, // a stale get needs no other member
			before: func() { c.useGuest(guest, "k/a") },
			during: func() { c.must(host.Put(c.ctx(), "k/a", "new")) },
			first:  func() { got, err = guest.Get(c.ctx(), "k/a") },
		})
		// The client repeats a get while the member is unavailable, so it ends with a value.
		if check(c.T, err); len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "new" {
			c.Errorf("after the key was overwritten, a get through the old leader returned %v", got.Kvs)
		}
	}
}

// watchThroughPause lets the guest lead only one shard of a watch. An event of the other shard makes the watch ask the
// old leader whether it has seen all earlier writes.
func watchThroughPause(c pausedCluster) {
	host, guest := c.client(hostMember, ""), c.client(guestMember, "")
	watch := guest.Watch(c.Context(), "k/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	if !c.nextResponse(watch).Created {
		c.Fatal("the watch was not created")
	}
	for _, length := range pauseLengths {
		c.lead(hostMember, metaShard, highShard)
		var err error
		c.pause(pause{
			shards: []int{lowShard}, atLeast: length,
			before: func() { c.useGuest(guest, "k/a", "k/z") },
			during: func() { c.must(host.Put(c.ctx(), "k/a", "during")) },
			first:  func() { _, err = host.Put(c.ctx(), "k/z", "after") },
		})
		check(c.T, err)
		c.must(host.Put(c.ctx(), "k/a", "last"))
		if got, want := c.newValues(watch), []string{"during", "after", "last"}; !slices.Equal(got, want) {
			c.Errorf("a watch on the old leader got the values %q, want %q", got, want)
		}
	}
}

// newValues returns the values of a watch's events up to "last", without those of useGuest.
func (c pausedCluster) newValues(watch clientv3.WatchChan) (values []string) {
	c.Helper()
	for !slices.Contains(values, "last") {
		response := c.nextResponse(watch)
		if len(response.Events) == 0 {
			c.Fatalf("the watch has no event after the values %q; its error is %v", values, response.Err())
		}
		for _, event := range response.Events {
			if value := string(event.Kv.Value); value != "old" {
				values = append(values, value)
			}
		}
	}
	return values
}

// nextResponse returns an empty response if the watch has ended, or stays silent for too long.
func (c pausedCluster) nextResponse(watch clientv3.WatchChan) (response clientv3.WatchResponse) {
	select {
	case response = <-watch:
	case <-c.ctx().Done():
	}
	return response
}

func putAfterRevocation(c pausedCluster) {
	anybody := c.client(hostMember, "")
	c.addRole(anybody, "writer", onPrefix(readWrite, "k/"))
	c.addUser(anybody, user{name: "root", password: "secret", role: "root"})
	c.must(anybody.AuthEnable(c.ctx()))
	root := c.client(hostMember, "root")
	for round, length := range pauseLengths {
		name := fmt.Sprint("app", round)
		c.addUser(root, user{name: name, password: "secret", role: "writer"})
		app := c.client(guestMember, name)
		var err error
		c.pause(pause{
			shards: []int{metaShard, lowShard}, atLeast: length,
			before: func() { c.useGuest(app, "k/a") },
			during: func() {
				c.must(root.UserRevokeRole(c.ctx(), name, "writer"))
				c.must(root.Put(c.ctx(), "k/a", "new"))
			},
			first: func() { _, err = app.Put(c.ctx(), "k/forbidden/"+name, "") },
		})
		if err == nil {
			c.Errorf("after %s had lost its role, its put through the old leader succeeded", name)
		}
	}
	// A put can take effect although it returns an error.
	got, err := root.Get(c.ctx(), "k/forbidden/", clientv3.WithPrefix())
	check(c.T, err)
	for _, kv := range got.Kvs {
		c.Errorf("a user without a role has written %s", kv.Key)
	}
}
