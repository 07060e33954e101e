// Package frozen tests that a cluster version never changes once it is committed: somebody runs that commit.
//
//   - An entry of clusterversion.All is what it was in the first commit that had it.
//   - A manifest of golden files (package internal/goldentest) is what it was in the commit that added it.
//   - The commit that added a supplement changed no production code. So the supplement's samples are of formats that
//     existed before.
//
// The first commit counts, and not every one. So a change that got in by mistake is repaired by reverting it.
// Files are found by their names in a folder clusterversion, which may move.
//
// The tests need the whole git history. They have the build tag "releases", and `make releases` runs them.
package frozen
