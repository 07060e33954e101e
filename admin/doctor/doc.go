// Package doctor finds the problems of a cluster: what is wrong, since when, what happens automatically, and what
// the operator can do. `kiloraft doctor` prints its findings.
//
// Examine asks the cluster, and passes the answers to each rule of the table in rules.go. A rule asks nothing
// itself and reads no clock. To add one, write its function, list it in that table, and give it a case in TestChecks.
package doctor
