package disk

import "sync"

// readAhead recognizes the scans among the reads of one blob file. It is safe for concurrent use.
//
// Keys that were written in no particular order have their values in up to a thousand blob files. A scan reads each file
// in order, but alternates between all of them. Pebble reads ahead in only five files, and only for one iterator. So a
// scan would take one disk request for each block.
//
// The kernel could read ahead instead. But it also does so for a read that follows cached pages, which many gets do in
// a store that is a few times larger than memory.
type readAhead struct {
	fileBytes int64

	mu    sync.Mutex
	scans [scansPerFile]fileScan // the most recently used first
}

// fileScan is a series of reads, each of which begins shortly after the one before.
type fileScan struct {
	reads     int
	end       int64 // of the last read
	requested int64 // the end of what was read ahead
}

const (
	scansPerFile = 4
	// A scan skips the blocks that are cached, and those whose values were overwritten.
	scanGapMax = 24 << 10
	// Gets must rarely count as a scan by chance. So it takes scanReadsMin reads, and in a small file it skips at most
	// 1/scanGapFraction.
	scanReadsMin    = 4
	scanGapFraction = 64
	// readAheadMax uses the bandwidth of a cloud's volume with a third of its IOPS, so more would not be faster.
	readAheadMin, readAheadMax = 24 << 10, 128 << 10
)

// readAheadBytes divides some memory among files. If they read further ahead than the page cache holds, they would
// evict each other's pages before these are used.
func readAheadBytes(memoryBytes, files int64) int64 {
	return min(max(memoryBytes/max(files, 1), readAheadMin), readAheadMax)
}

// note records a read. It returns the part of the file to request from the disk now, if length is positive.
func (r *readAhead) note(offset, size, aheadBytes int64) (start, length int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i, scan, gap := len(r.scans)-1, fileScan{}, min(scanGapMax, r.fileBytes/scanGapFraction)
	for j, s := range r.scans {
		if s.reads > 0 && offset >= s.end && offset <= max(s.end+gap, s.requested) {
			i, scan = j, s
			break
		}
	}
	scan.reads, scan.end = scan.reads+1, offset+size
	if scan.reads >= scanReadsMin && scan.requested < scan.end+aheadBytes/4 {
		start = max(scan.requested, offset)
		scan.requested = max(start, scan.end) + aheadBytes
		length = scan.requested - start
	}
	copy(r.scans[1:i+1], r.scans[:i])
	r.scans[0] = scan
	return start, length
}
