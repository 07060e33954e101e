// Package network makes the connections between processes. Its code is in these packages:
//
//	certs       certificates and TLS
//	dialer      TCP connections, and tunnels through other nodes
//	dnscache    the last known DNS answers, for use during a DNS outage
//	links       chooses a path around a broken link
//	linkprobe   the datagrams that probe a link, and the rule for a link that is too thin
//	retry       backoff between attempts
package network
