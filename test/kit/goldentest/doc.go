// Package goldentest pins formats on disk and on the wire to golden files, and golden files to cluster
// versions. docs/internals/formats.md says how to change a format.
//
// Samples pin what an encoder writes:
//
//	s := goldentest.NewSamples(t, "v1_votes", *update)
//	s.Bytes("a vote", appendVote(nil, v))
//	s.Check() // testdata/v1_votes.golden
//
// A List pins a set that later versions may extend, such as the kinds that a decoder accepts:
//
//	l := goldentest.NewList(t, "votes", *update)
//	l.Values("format", appendVote(nil, v), 0, goldentest.ErrorOf(decodeVote))
//	l.Check() // testdata/v1_votes.list.golden, v2_votes.list.golden, ...
//
// Golden files outlive every rename, so they have numbers and plain words, and no Go names.
//
// The flag -update writes golden files, and that alone must not make a changed format pass. So each
// cluster version has a manifest with the hashes of its files (CheckManifests), and package
// test/releases/frozen compares each manifest with the releases that have it.
package goldentest
