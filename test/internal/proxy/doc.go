// Package proxy blocks, delays, loses, throttles and counts the data between real processes. It needs no root, and
// works for any program that can advertise another address than the one at which it listens.
//
//	px := proxy.New(3, rnd)
//	defer px.Close()
//	advertise, err := px.ServeLoopback(1, listen, processOf) // and so for nodes 2 and 3
//	heal := px.Block(proxy.Between([]int{1}, []int{2}))
//
// A link is one direction between two processes. What node 3 relays between nodes 1 and 2 takes the links of node 3.
//
// The kernel still accepts connections on a blocked link, and acknowledges data. So a process notices the fault only by its
// own timeouts.
package proxy
