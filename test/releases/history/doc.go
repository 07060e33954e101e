// Package history builds earlier releases of Kiloraft from this repository's git history.
//
//	binary, err := history.Binary(history.F564b88)                  // its cmd/kiloraft
//	program, err := history.Program(history.F564b88, "testdata/app") // a program that imports its packages
//
// Results are kept in bin/history, which git ignores and `make clean` removes. Several processes may
// ask at once: one builds, and the others wait for it. A result gets its name by a rename, so a
// process that is killed leaves nothing that another would use.
//
// A checkout that lacks the commit is an error. Tests that use this package therefore have the build
// tag "releases", and `make releases` runs them.
package history
