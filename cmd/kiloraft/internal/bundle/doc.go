// Package bundle collects what a bug report needs from a cluster, for `kiloraft debug bundle`.
//
//	bundle.go   asks the cluster and each of its nodes, all at the same time, and notes what it does not get
//	answers.go  has the answers about the cluster, and lets package doctor examine them
//	redact.go   takes keys and names out of these answers
//
// # Invariants
//
// A bundle has no value, password, token or private key, because no call that it makes returns one. Profiles have
// names of functions and counts, and no contents of memory. Logs and command lines are left out: they may have secrets.
//
// Unless Config.ShowKeys is set it has no key and no name or address of a client either.
// Every field of bytes or text is hidden,
// except those that package redact lists as public. So a new field is hidden until somebody lists it. The doctor sees the answers only
// after that, so its findings cannot quote a key.
package bundle
