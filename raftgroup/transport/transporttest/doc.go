// Package transporttest implements raftgroup.Transport in memory, for tests and the simulation.
//
//	network := transporttest.NewNetwork(e, transporttest.NetworkConfig{Hook: dropOrDelay})
//	t, err := network.Join(node, incarnation)
//	t.Start(host)
//
// The network consists of steps of an env.Env. It has the bounds and rates of the TCP transport,
// and refuses the same incarnations, versions and stores. One suite of tests in package transport runs on both.
package transporttest
