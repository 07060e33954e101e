// Package localcluster runs a cluster of processes on this machine, for tests and measurements. A suite embeds Node and Cluster in
// types of its own.
//
//	c := &localcluster.Cluster[*localcluster.Node]{Binary: binary, Dir: dir}
//	defer c.Close()
//	n := &localcluster.Node{Flags: []string{"--insecure"}}
//	err := c.Add(n)                        // gives it a store, a log and an address
//	err = n.Start(binary)                  // after Kill or Stop also with another binary
//	err = c.Command(ctx, nil, "init")
//	err = c.AwaitHealthy(ctx)
//
// Package test/kit/clustertest runs nodes within a test's own process instead.
package localcluster
