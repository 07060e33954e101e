// Package clustertest runs a cluster of real nodes in a test's process, on loopback and in plaintext. It is for the packages that
// use a cluster from outside, through package client and the admin services.
//
//	cluster := clustertest.Start(t, clustertest.Config{Nodes: 3})
//	c, admin := cluster.Client(), kiloraftpb.NewAdminClient(cluster.Conn())
//
// Everything ends with the test.
package clustertest
