//go:build !linux

package proxy

import "net"

// socketInode knows no socket, so every connection counts as a client's.
func socketInode(_, _ *net.TCPAddr) (uint32, error) { return 0, nil }
