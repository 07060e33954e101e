// Package programs tests that a program written for an earlier release does the same today.
//
// testdata has a program for each release whose names are deprecated. The test compiles it with that release's source and runs it
// on that release's node. What it prints there is the reference for today's source and today's node.
//
// testdata/outside is a user's test with an embedded store. It runs in a module outside the checkout.
package programs
