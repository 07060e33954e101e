// Package planted names known bugs, so that the tests can show that they would catch them.
//
// The product's source has no planted bug and does not import this package. Each bug is an edit in a file of the folder bugs:
//
//	@@ raftgroup/lease.go
//	- return incoming.complete() && outgoing.complete()
//	+ return incoming.complete() && (outgoing.complete() || planted.On(planted.LeaseByOneHalf))
//
// Lines that begin with "-" are removed, those with "+" are added, and those with a space are context. The removed lines and the
// context must occur exactly once in the file, as earlier edits have left it. Indentation does not count. An added line like
// `import "slices"` goes to the head of the file, and so does the import of this package.
//
// `make sim-planted` applies all edits to copies (command overlay) and compiles these once, with the build tag "planted". A test
// then switches one bug on at a time, by Choose. A few bugs need no edit: they are planted in a test's network or clock.
// Without the tag On is constantly false.
package planted
