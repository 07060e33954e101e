// Package replicatest configures a replica.Store for the tests of other packages.
package replicatest
