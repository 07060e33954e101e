// Package frozen tests that a cluster version never changes once a release in history.Releases has it. Until then it is
// open: its entry and its manifest may change.
//
//   - An entry of clusterversion.All is what it is in each release that has it.
//   - So is a manifest of golden files (package test/kit/goldentest).
//   - Only the newest version is open.
//   - The commit that added a supplement changed no production code. So the supplement's samples are of formats that
//     existed before.
//
// Files are found by their names in a folder clusterversion, which may move.
//
// The files that the packages install in /etc/default are frozen as well.
//
// The tests need the whole git history. They have the build tag "releases", and `make releases` runs them.
package frozen
