package main

import "github.com/kiloraft/kiloraft/test/releases/history"

// lastRelease is the commit of the last release, and the heading of its columns.
var lastRelease = history.Releases[len(history.Releases)-1]

// missingMetrics make a release show what it counts anyway. They add nothing to the path of a request.
var missingMetrics = map[string][]history.Insertion{
	history.Release34310602: {
		{File: "storage/stats.go", Before: "Compactions, Flushes,", Text: "FlushedBytes, CompactedBytes, "},
		{File: "storage/stats.go", Before: "Ingests:", Text: `CompactedBytes: m.Total().TableBytesCompacted,
			FlushedBytes: m.Levels[0].TableBytesFlushed + m.Levels[0].BlobBytesFlushed,`},
		{File: "server/node/metrics.go", Before: `counter("ingests_total"`, Text: `
			counter("memtable_inserts_total", engine.Records, ""),
			counter("wal_written_bytes_total", engine.WALBytes, ""),
			counter("flush_written_bytes_total", engine.FlushedBytes, ""),
			counter("compaction_written_bytes_total", engine.CompactedBytes, ""),
			counter("readies_total", host.Readies, ""),`},
	},
}

func buildLastRelease() (binary string, err error) {
	logf("building %s, which takes minutes the first time", lastRelease)
	return history.OptimizedBinary(lastRelease, missingMetrics[lastRelease])
}

// withRelease returns -last-release, whose default depends on the part.
func (c *config) withRelease(byDefault bool) bool {
	if c.release == nil {
		return byDefault
	}
	return *c.release
}
