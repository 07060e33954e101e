package proxy

import (
	"encoding/binary"
	"errors"
	"net"
	"syscall"
)

// Of sock_diag(7).
const (
	diagByFamily = 20
	// Offsets in inet_diag_req_v2, and its size.
	requestPorts, requestLocal, requestRemote, requestCookie, requestBytes = 8, 12, 28, 48, 56
	// answerInode is an offset in inet_diag_msg.
	answerInode = 68
)

// socketInode returns the inode of the TCP socket with these addresses, both IPv4. It is 0 if the socket was closed.
//
// /proc/net/tcp has the inode, too. But a read of it takes milliseconds, and skips rows if sockets close meanwhile.
func socketInode(local, remote *net.TCPAddr) (uint32, error) {
	fd, err := syscall.Socket(syscall.AF_NETLINK, syscall.SOCK_DGRAM|syscall.SOCK_CLOEXEC, syscall.NETLINK_INET_DIAG)
	if err != nil {
		return 0, err
	}
	defer syscall.Close(fd)
	if err := syscall.Sendto(fd, diagRequest(local, remote), 0, &syscall.SockaddrNetlink{}); err != nil {
		return 0, err
	}
	answer := make([]byte, 1024)
	n, _, err := syscall.Recvfrom(fd, answer, 0) // the kernel has answered within Sendto
	if err != nil {
		return 0, err
	}
	if n < syscall.NLMSG_HDRLEN+answerInode+4 || binary.NativeEndian.Uint16(answer[4:]) != diagByFamily {
		return 0, errors.New("no such socket is known")
	}
	return binary.NativeEndian.Uint32(answer[syscall.NLMSG_HDRLEN+answerInode:]), nil
}

func diagRequest(local, remote *net.TCPAddr) []byte {
	message := make([]byte, syscall.NLMSG_HDRLEN+requestBytes)
	binary.NativeEndian.PutUint32(message, uint32(len(message)))
	binary.NativeEndian.PutUint16(message[4:], diagByFamily)
	binary.NativeEndian.PutUint16(message[6:], syscall.NLM_F_REQUEST)
	request := message[syscall.NLMSG_HDRLEN:]
	request[0], request[1] = syscall.AF_INET, syscall.IPPROTO_TCP
	binary.BigEndian.PutUint16(request[requestPorts:], uint16(local.Port))
	binary.BigEndian.PutUint16(request[requestPorts+2:], uint16(remote.Port))
	copy(request[requestLocal:], local.IP.To4())
	copy(request[requestRemote:], remote.IP.To4())
	binary.NativeEndian.PutUint64(request[requestCookie:], ^uint64(0)) // any
	return message
}
