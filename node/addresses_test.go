package node

import (
	"errors"
	"log/slog"
	"maps"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/network/links"
	"github.com/kiloraft/kiloraft/node/internal/storetest"
	"github.com/kiloraft/kiloraft/node/peers"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// TestDecommissionedNodesAreForgotten applies node records to the address book and the store.
// Decommissioned nodes are removed from both. A node that finds its own record among them stops.
func TestDecommissionedNodesAreForgotten(t *testing.T) {
	engine, _ := storetest.Open(t)
	book := openBook(t, engine)
	if _, err := book.Learn(map[shard.NodeID]storage.NodeAddress{1: {Address: "a:1"}, 2: {Address: "b:1"}, 3: {Address: "c:1"}}); err != nil {
		t.Fatal(err)
	}
	var stopped error
	stops := 0
	n := &Node{cfg: Config{Env: routertest.NewEnv(1)}, addresses: book, log: slog.New(slog.DiscardHandler)}
	n.cfg.Identity = storage.Identity{Node: 2}
	n.members, n.paths = &Members{node: n}, peers.NewPaths(links.Config{})
	n.cfg.Stop = func(why error) { stopped = why; stops++ }
	if !n.applyNodeRecords(0, []router.NodeRecord{{ID: 1, Address: "a:1"}, {ID: 2, Address: "b:1"}, {ID: 3, Address: "c:1", State: shard.Removed}}) {
		t.Fatal("a node that serves has stopped")
	}
	want := map[shard.NodeID]storage.NodeAddress{1: {Address: "a:1"}, 2: {Address: "b:1"}}
	if got := book.All(); !maps.Equal(got, want) {
		t.Errorf("%v", got)
	}
	again := openBook(t, engine)
	if got := again.All(); !maps.Equal(got, want) {
		t.Errorf("after a restart: %v", got)
	}
	if n.applyNodeRecords(0, []router.NodeRecord{{ID: 1, Address: "a:1"}, {ID: 2, Address: "b:1", State: shard.Removed}}) || stops != 1 || !errors.Is(stopped, catalog.ErrRemoved) {
		t.Errorf("stopped %d times: %v", stops, stopped)
	}
}

// TestAddressBookIsReadableDuringAWrite checks that a write that waits for the store blocks
// neither reads nor updates that change nothing.
func TestAddressBookIsReadableDuringAWrite(t *testing.T) {
	engine, _ := storetest.Open(t)
	book := openBook(t, engine)
	addresses := map[shard.NodeID]storage.NodeAddress{1: {Address: "a:1"}}
	if changed, err := book.Learn(addresses); err != nil || !changed {
		t.Fatal(changed, err)
	}
	book.writing.Lock() // as while a change is committed
	defer book.writing.Unlock()
	if got := book.Lookup(1); got != "a:1" {
		t.Errorf("%q", got)
	}
	if changed, err := book.Learn(addresses); err != nil || changed {
		t.Error(changed, err)
	}
	if err := book.Forget([]shard.NodeID{2}); err != nil {
		t.Error(err)
	}
}

// TestTheNewerAddressWins reports addresses of a node in another order than it had them.
func TestTheNewerAddressWins(t *testing.T) {
	engine, _ := storetest.Open(t)
	book := openBook(t, engine)
	var told []string
	book.OnChange(func(all map[shard.NodeID]string) { told = append(told, all[1]) })
	for _, step := range []struct {
		reported storage.NodeAddress
		want     string
	}{
		{storage.NodeAddress{Address: "old:1", Incarnation: 3}, "old:1"},
		{storage.NodeAddress{Address: "new:1", Incarnation: 4}, "new:1"},
		{storage.NodeAddress{Address: "old:1", Incarnation: 3}, "new:1"},
		{storage.NodeAddress{Incarnation: 5}, "new:1"},
	} {
		if _, err := book.Learn(map[shard.NodeID]storage.NodeAddress{1: step.reported}); err != nil {
			t.Fatal(err)
		}
		if got := book.Lookup(1); got != step.want {
			t.Errorf("after %+v the address is %q, want %q", step.reported, got, step.want)
		}
	}
	if want := []string{"", "old:1", "new:1"}; !slices.Equal(told, want) {
		t.Errorf("told of %q, want %q", told, want)
	}
	again := openBook(t, engine)
	if changed, err := again.Learn(map[shard.NodeID]storage.NodeAddress{1: {Address: "old:1", Incarnation: 3}}); err != nil || changed {
		t.Errorf("after a restart an old report wins: %t, %v", changed, err)
	}
}

func openBook(t *testing.T, e *storage.Engine) *AddressBook {
	t.Helper()
	book, err := OpenAddressBook(e)
	if err != nil {
		t.Fatal(err)
	}
	return book
}
