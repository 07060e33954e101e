package main

import (
	"fmt"
	"net"
	"sync"

	"github.com/kiloraft/kiloraft/test/internal/proxy"
)

// netnsNetwork connects the network namespaces of the nodes. Node N has one veth interface, whose
// other end is in the namespace of this command.
//
//	10.55.N.2    node N
//	10.55.N.1    the other end of its veth pair
//	10.55.100.N  the proxy of node N: its listener, and the source of node N's connections to others
//
// Nodes know one another only by the addresses of their proxies. So a route in the namespace of
// one node decides what happens to all packets that it sends to another.
type netnsNetwork struct {
	mu         sync.Mutex
	blackholes map[[2]int]int // number of faults that drop packets from source to target
	unplugged  map[int]int    // number of faults that unplug a node
}

func nodeAddress(number int) string  { return fmt.Sprintf("10.55.%d.2", number) }
func proxyAddress(number int) string { return fmt.Sprintf("10.55.100.%d", number) }
func linkName(number int) string     { return fmt.Sprintf("veth%d", number) }
func namespace(number int) string    { return fmt.Sprintf("node%d", number) }

// connectNamespaces creates a connected network namespace for every node.
func (c *cluster) connectNamespaces() error {
	c.netns = &netnsNetwork{blackholes: map[[2]int]int{}, unplugged: map[int]int{}}
	for _, n := range c.Nodes {
		n.Wrapper = []string{"ip", "netns", "exec", namespace(n.number)}
		n.Address = net.JoinHostPort(nodeAddress(n.number), peerPort)
		n.Advertise = net.JoinHostPort(proxyAddress(n.number), peerPort)
		if err := addNamespace(n.number); err != nil {
			return err
		}
		listener, err := net.Listen("tcp", n.Advertise)
		if err != nil {
			return err
		}
		c.proxy.Serve(n.number, listener, func(from int) (net.Conn, error) {
			d := net.Dialer{}
			if from != proxy.External {
				d.LocalAddr = &net.TCPAddr{IP: net.ParseIP(proxyAddress(from))}
			}
			return d.Dial("tcp", n.Address)
		}, c.sourceByAddress)
	}
	return nil
}

// addNamespace creates the network namespace of a node.
func addNamespace(number int) error {
	ns, link := namespace(number), linkName(number)
	here := fmt.Sprintf("10.55.%d.1", number)
	for _, args := range [][]string{
		{"netns", "add", ns},
		{"link", "add", link, "type", "veth", "peer", "name", "eth0", "netns", ns},
		{"address", "add", here + "/24", "dev", link},
		{"address", "add", proxyAddress(number) + "/32", "dev", "lo"},
		{"link", "set", link, "up"},
		{"-n", ns, "link", "set", "lo", "up"},
		{"-n", ns, "address", "add", nodeAddress(number) + "/24", "dev", "eth0"},
		{"-n", ns, "link", "set", "eth0", "up"},
		{"-n", ns, "route", "add", "default", "via", here},
	} {
		if err := ip(args...); err != nil {
			return err
		}
	}
	return nil
}

// sourceByAddress returns the number of the node that opened a connection, or proxy.External.
func (c *cluster) sourceByAddress(conn net.Conn) int {
	host, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
	for _, n := range c.Nodes {
		if host == nodeAddress(n.number) {
			return n.number
		}
	}
	return proxy.External
}

// blackhole drops all packets from source to target; removeBlackhole ends that.
func (n *netnsNetwork) blackhole(source, target int) error {
	return n.changeBlackhole(source, target, 1)
}

func (n *netnsNetwork) removeBlackhole(source, target int) error {
	return n.changeBlackhole(source, target, -1)
}

func (n *netnsNetwork) changeBlackhole(source, target, more int) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	before := n.blackholes[[2]int{source, target}]
	n.blackholes[[2]int{source, target}] += more
	verb := ""
	switch after := before + more; {
	case before == 0 && after > 0:
		verb = "add"
	case before > 0 && after == 0:
		verb = "del"
	default:
		return nil
	}
	return ip("-n", namespace(source), "route", verb, "blackhole", proxyAddress(target)+"/32")
}

// unplug disconnects a node; plug connects it again.
func (n *netnsNetwork) unplug(number int) error { return n.changeLink(number, 1) }

func (n *netnsNetwork) plug(number int) error { return n.changeLink(number, -1) }

func (n *netnsNetwork) changeLink(number, more int) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.unplugged[number] += more
	state := "up"
	if n.unplugged[number] > 0 {
		state = "down"
	}
	return ip("link", "set", linkName(number), state)
}
