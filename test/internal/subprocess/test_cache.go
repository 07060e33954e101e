package subprocess

import "flag"

// DisableTestCache makes `go test` run this package's tests every time, as -count=1 does. A TestMain calls it if it builds
// the program under test, because the cache does not know that program's sources.
//
// `go test` caches no result without the log of the files that the tests have read. To read the sources in TestMain
// would not do: that log begins only in m.Run.
func DisableTestCache() {
	flag.Parse()
	if err := flag.Set("test.testlogfile", ""); err != nil {
		panic(err) // package testing has renamed its flag
	}
}
