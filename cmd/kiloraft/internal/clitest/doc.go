// Package clitest runs command lines inside a test. Commands about keys get a routertest.Cluster as their
// store. Commands about the cluster get the address of a Cluster, whose answers the test writes.
//
// The TestMain of a package calls Main with its commands.
package clitest
