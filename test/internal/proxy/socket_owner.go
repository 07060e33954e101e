package proxy

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// ServeLoopback is Serve for a node that listens at an address of 127.0.0.1. It returns the address that the node must
// advertise. The process that owns a connection's other end shows which node it comes from, on Linux only.
// processOf returns the ID of a node's process, or 0.
func (px *Proxy) ServeLoopback(target int, address string, processOf func(node int) int) (advertise string, err error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	dial := func(int) (net.Conn, error) { return net.Dial("tcp", address) }
	px.Serve(target, listener, dial, func(conn net.Conn) int { return px.sourceByOwner(conn, processOf) })
	return listener.Addr().String(), nil
}

// tableReads is how often a socket is looked for. A read of the kernel's table skips rows if sockets close meanwhile,
// and a connection that is taken for a client's passes every fault.
const tableReads = 3

// sourceByOwner returns the node whose process owns the other end of a connection, or External.
func (px *Proxy) sourceByOwner(conn net.Conn, processOf func(node int) int) int {
	inode := ""
	for i := 0; inode == "" && i < tableReads; i++ {
		inode = socketInode(conn.RemoteAddr().(*net.TCPAddr), conn.LocalAddr().(*net.TCPAddr))
	}
	for node := 1; inode != "" && node < len(px.links); node++ {
		if hasSocket(processOf(node), inode) {
			return node
		}
	}
	return External
}

// socketInode returns the inode of the local socket with these addresses, both IPv4, or "".
func socketInode(local, remote *net.TCPAddr) string {
	table, err := os.ReadFile("/proc/net/tcp")
	if err != nil {
		return ""
	}
	from, to := procAddress(local), procAddress(remote)
	for line := range strings.Lines(string(table)) {
		// sl local_address rem_address st tx:rx tr:tm retrnsmt uid timeout inode
		if f := strings.Fields(line); len(f) > 9 && f[1] == from && f[2] == to {
			return f[9]
		}
	}
	return ""
}

// procAddress returns an address in the format of /proc/net/tcp: bytes in machine order, which is
// little-endian on all supported machines.
func procAddress(a *net.TCPAddr) string {
	ip := slices.Clone(a.IP.To4())
	slices.Reverse(ip)
	return fmt.Sprintf("%X:%04X", []byte(ip), a.Port)
}

// hasSocket reports whether a process has a socket open.
func hasSocket(pid int, inode string) bool {
	folder := fmt.Sprintf("/proc/%d/fd", pid)
	files, err := os.ReadDir(folder)
	if err != nil {
		return false // the process has ended
	}
	return slices.ContainsFunc(files, func(f os.DirEntry) bool {
		target, err := os.Readlink(filepath.Join(folder, f.Name()))
		return err == nil && target == "socket:["+inode+"]"
	})
}
