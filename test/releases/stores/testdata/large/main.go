// Large writes a store of f564b88 with tables of a given size, and prints the number of its versions:
//
//	large FOLDER MEBIBYTES VALUE_BYTES VERSIONS_PER_KEY
//
// The store has the default memory budget, and its newest versions are only in the WAL.
package main

import (
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func tableBytes(dir string) (bytes int) {
	for _, name := range must(filepath.Glob(filepath.Join(dir, "*.sst"))) {
		if info, err := os.Stat(name); err == nil { // a compaction may have removed it
			bytes += int(info.Size())
		}
	}
	return bytes
}

func main() {
	dir, size := os.Args[1], must(strconv.Atoi(os.Args[2]))<<20
	value, perKey := make([]byte, must(strconv.Atoi(os.Args[3]))), must(strconv.Atoi(os.Args[4]))
	random, versions := rand.NewChaCha8([32]byte{}), 0
	var e *storage.Engine
	writeMebibyte := func() {
		b := e.NewBatch()
		for ; b.Bytes() < 1<<20; versions++ {
			random.Read(value)
			// Versions are written in the order of the engine, the newest first. That spares compactions.
			key, revision := fmt.Appendf(nil, "\x02user/%010d", versions/perKey), shard.Revision(1<<30-versions)
			b.PutVersion(key, revision, storage.VersionHeader{Op: shard.OpID{Session: 7, Sequence: uint64(revision)}}, value)
		}
		must(0, e.Commit(b))
	}
	for tableBytes(dir) < size { // the size counts once the tables that compactions have replaced are gone
		e = must(storage.Open(storage.Config{Dir: dir, MemoryBytes: int64(min(storage.DefaultMemoryBytes, size))}))
		for tableBytes(dir) < size {
			writeMebibyte()
		}
		must(0, e.Close())
	}
	e = must(storage.Open(storage.Config{Dir: dir}))
	for range min(200, size>>22) {
		writeMebibyte()
	}
	must(0, e.Close())
	fmt.Println(versions)
}
