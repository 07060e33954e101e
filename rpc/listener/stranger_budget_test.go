package listener

import (
	"log/slog"
	"net"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/internal/env/memory"
	"github.com/kiloraft/kiloraft/rpc/authn"
)

// endlessStream fills every read.
type endlessStream struct{ Stream }

func (endlessStream) Read(p []byte) (int, error) { return len(p), nil }
func (endlessStream) Close() error               { return nil }
func (endlessStream) LocalAddr() net.Addr        { return &net.TCPAddr{} }
func (endlessStream) RemoteAddr() net.Addr       { return &net.TCPAddr{} }

func portWithMemory(bytes int64) *Port {
	return &Port{All: NewConnections(1<<20, int(memory.Divide(bytes).Strangers), slog.New(slog.DiscardHandler))}
}

func addMany(port *Port, n int, then func(*Connection)) (added []*Connection) {
	for i := range n {
		added = append(added, port.Add(endlessStream{}))
		then(added[i])
	}
	return added
}

func countOpen(all []*Connection) int {
	return len(slices.DeleteFunc(slices.Clone(all), func(c *Connection) bool { return c.closed.Err() != nil }))
}

func sending(bytes int) func(*Connection) {
	p := make([]byte, bytes)
	return func(c *Connection) { succeed(c.Read(p)) }
}

func TestStrangersAreClosedByTheirMemory(t *testing.T) {
	calling := func(c *Connection) { c.LocalAddr().(authn.StrangerCharger).ChargeStranger(1 << 20) }
	for name, c := range map[string]struct {
		memory int64
		each   func(*Connection)
		fit    int
	}{
		"quiet":                 {512 << 20, sending(quietReadBytes), 13_107},
		"quiet on a small node": {16 << 20, sending(quietReadBytes), 1228},
		"with large requests":   {512 << 20, sending(1 << 20), 508},
		"with open calls":       {512 << 20, calling, 492},
	} {
		port := portWithMemory(c.memory)
		admitted := addMany(port, 1, (*Connection).Admit)
		c.each(admitted[0])
		strangers := addMany(port, c.fit+1, c.each)
		if countOpen(admitted) != 1 || countOpen(strangers[:1]) != 0 || countOpen(strangers) != c.fit {
			t.Errorf("%s: %d of %d are open, want all but the oldest", name, countOpen(strangers), c.fit+1)
		}
		port.CloseConnections()
		if bytes := port.All.strangers.bytes; bytes != 0 {
			t.Errorf("%s: closed connections hold %d bytes", name, bytes)
		}
	}
}

func TestHandshakesFollowTheMemory(t *testing.T) {
	for bytes, want := range map[int64]int{16 << 20: 1075, 512 << 20: 11_468} {
		if got := portWithMemory(bytes).HandshakesMax(); got != want {
			t.Errorf("%d handshakes in %d bytes, want %d", got, bytes, want)
		}
	}
}

func TestATableBorrowsWhatTheOtherDoesNotUse(t *testing.T) {
	first := &Port{All: NewConnections(20, 64<<20, slog.New(slog.DiscardHandler))}
	second := &Port{All: first.All.Split()}
	for _, ports := range [][2]*Port{{first, second}, {second, first}} {
		owners := addMany(ports[0], 2, (*Connection).Admit)
		borrowers := addMany(ports[1], 30, (*Connection).Admit)
		if countOpen(owners) != 2 || countOpen(borrowers) != 18 {
			t.Errorf("%d and %d are open, want 2 and 18", countOpen(owners), countOpen(borrowers))
		}
		owners = append(owners, addMany(ports[0], 30, (*Connection).Admit)...)
		if countOpen(owners) != 10 || countOpen(borrowers) != 10 {
			t.Errorf("%d and %d are open, want 10 each", countOpen(owners), countOpen(borrowers))
		}
		first.CloseConnections()
		second.CloseConnections()
	}
}
