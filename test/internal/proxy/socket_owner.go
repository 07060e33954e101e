package proxy

import (
	"fmt"
	"net"
	"slices"

	"github.com/prometheus/procfs"
)

// ServeLoopback is Serve for a node that listens at an address of 127.0.0.1. It returns the address that the node must
// advertise. The process that owns a connection's other end shows which node it comes from, on Linux only.
// processOf returns the ID of a node's process, or 0.
func (px *Proxy) ServeLoopback(target int, address string, processOf func(node int) int) (advertise string, err error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	if _, err := socketInode(listener.Addr().(*net.TCPAddr), &net.TCPAddr{}); err != nil {
		_ = listener.Close()
		return "", fmt.Errorf("the kernel does not name the owners of sockets; it needs the module tcp_diag: %w", err)
	}
	dial := func(int) (net.Conn, error) { return net.Dial("tcp", address) }
	px.Serve(target, listener, dial, func(conn net.Conn) int { return px.sourceByOwner(conn, processOf) })
	return listener.Addr().String(), nil
}

// sourceByOwner returns the node whose process owns the other end of a connection, or External.
func (px *Proxy) sourceByOwner(conn net.Conn, processOf func(node int) int) int {
	inode, err := socketInode(conn.RemoteAddr().(*net.TCPAddr), conn.LocalAddr().(*net.TCPAddr))
	for node := 1; err == nil && inode != 0 && node < len(px.links); node++ {
		if hasSocket(processOf(node), inode) {
			return node
		}
	}
	return External
}

// hasSocket reports whether a process has a socket open.
func hasSocket(pid int, inode uint32) bool {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return false // the process has ended
	}
	targets, _ := p.FileDescriptorTargets()
	return slices.Contains(targets, fmt.Sprintf("socket:[%d]", inode))
}
