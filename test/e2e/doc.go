// Package e2e tests Kiloraft from outside. It builds the binary, and runs clusters of real
// processes on real disks and loopback sockets. It contains only tests.
//
// # Writing a test
//
//	t.Parallel()                                // after cputest.Long(t), if it runs under load
//	c := startCluster(t, 3, 8)                  // three nodes, eight user shards, healthy
//	c.mustRun(nil, "kv", "put", "k", "v")       // a kiloraft command
//	w := c.startWorkload(4)                     // clients that must not see an error
//	c.Nodes[2].Kill()                           // SIGKILL; start() starts the node again
//	c.waitFor(time.Minute, "…", func() bool {}) // polls a condition
//	w.finish(t)
//
// The helpers are in process_test.go (one node), cluster_test.go, command_test.go (the command
// line), workload_test.go and dataset_test.go. startSecureCluster uses mutual TLS.
// They build on test/internal/localcluster.
//
// TestBadInput sends what a node must refuse, over every interface. Its inputs are in the files
// badinput_*_test.go.
//
// TestTimeLapse fails if nodes accumulate memory or files. Its load is in time_lapse_laps_linux_test.go.
//
// The files manual_*_test.go type the commands of all pages, check their links, and generate the reference pages. The
// runbooks get the machines of manual_machines_linux_test.go.
//
// Each cluster has free ports and a temporary folder. Its processes are killed when the test ends,
// and also if the test process dies. Demos compete for the same ports, so only one test of a demo is parallel.
package e2e

//go:generate go test -count=1 -run ^TestManualReference$ . -update
