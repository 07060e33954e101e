// Package crashtest records what a crash would leave of a real folder, at each operation on it.
//
//	disk := crashtest.Watch(t, dir, 1)
//	run(disk.FS())
//	for _, point := range disk.Stop() {
//		point.Write(t, other, true)
//		check(other)
//	}
//
// Pebble's MemFS does that for a store alone. A data directory of `kiloraft etcd` needs a real folder: bbolt and
// package os use it too, and the number of a file's hard links matters.
package crashtest
