// Package probe calls one node through etcd's API again and again, and tells when the node has not served.
//
//	p := probe.Start(client, probe.Prefixes(shards), interval) // the client has one endpoint
//	defer p.Stop()
//	began := time.Now() // a fault begins
//	...
//	outages, missing := p.Outages(began, time.Now()), p.Missing(began)
//
// In every interval a Probe begins each Call, and waits for no earlier one. Puts and events are counted for each prefix, so
// that one shard without service shows. The probes of a cluster write the same keys, and each watch gets the events of all.
package probe
