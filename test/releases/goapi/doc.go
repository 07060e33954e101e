// Package goapi compares every importable package of each release with today's, by internal/tools/apidiff.
//
// Nothing of the last release may change incompatibly. Where it contradicts an earlier one, it stands: a name that it has given
// another shape, or a method that it has added to an interface, is no fault. A name that is merely missing is one, unless
// testdata/exceptions.txt lists it with a reason.
package goapi
