// Package test holds the tests that are programs of their own, such as the simulation, and in kit the helpers that
// tests share. README.md says what each one shows.
//
//	kit        helpers that tests share, the lint rules, and the planted bugs
//	sim        the deterministic simulation of a cluster
//	e2e        tests of the binary and of the manual, from outside
//	chaos      injects faults into a cluster of real processes
//	releases   upgrades from earlier releases, and their stores and backups
//	etcd       the suites of etcd and Kubernetes, and real applications
//	standin    starts servers for the stand-ins for etcd in those suites
//	console    tests the web console in a browser
//	compare    measures Kiloraft beside etcd
//	elastic    measures what clients notice while shards split and move
//	internal   runs processes, proxies and probes for these programs
package test
