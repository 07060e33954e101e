// Package address reads the addresses of nodes as people type them, and as etcd's tools print them:
//
//	n1.example.org:7400   N1.Example.org:7400   http://127.0.0.1:7400/   https://[::1]:7400
//
// Nodes compare addresses as text, for example to find their own in --join. So all spellings of an address
// become one, host:port in lower case, before anything else sees them.
//
// A scheme does not choose the protocol; certificates do. A caller without certificates refuses an
// address that asks for TLS, and does not connect in plaintext instead.
package address
