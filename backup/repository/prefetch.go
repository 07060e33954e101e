package repository

import (
	"context"
	"iter"
	"sync"
)

// Files are fetched ahead within these bounds. Many small files need the first to hide the latency of S3.
const (
	prefetchFilesMax = 32
	prefetchBytesMax = 32 << 20
)

// A listedFile is a file of a chain with its size in the listing.
type listedFile struct {
	name fileName
	size int64
}

// A fetchedFile is still sealed, so its size bounds its memory.
type fetchedFile struct {
	listedFile
	path    string
	content []byte
	err     error
}

// prefetch yields files in their order, and fetches the next ones meanwhile.
func (c *Chain) prefetch(ctx context.Context, files iter.Seq[listedFile]) iter.Seq[fetchedFile] {
	return func(yield func(fetchedFile) bool) {
		var fetchers sync.WaitGroup
		defer fetchers.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()

		var queue []chan fetchedFile
		var queuedBytes int64
		yieldFirst := func() bool {
			first := <-queue[0]
			queue, queuedBytes = queue[1:], queuedBytes-first.size
			return yield(first)
		}
		for file := range files {
			for len(queue) == prefetchFilesMax || len(queue) > 0 && queuedBytes+file.size > prefetchBytesMax {
				if !yieldFirst() {
					return
				}
			}
			result := make(chan fetchedFile, 1)
			queue, queuedBytes = append(queue, result), queuedBytes+file.size
			fetchers.Go(func() {
				f := fetchedFile{listedFile: file, path: fullName(c.ID, file.name)}
				f.content, f.err = fetch(ctx, c.repository.location, f.path)
				result <- f
			})
		}
		for len(queue) > 0 && yieldFirst() {
		}
	}
}

func openFetched[T any](c *Chain, f fetchedFile, decode decoder[T]) (value T, err error) {
	if f.err != nil {
		return value, f.err
	}
	return openFile(c.repository, f.path, f.content, decode)
}

func listedEvents(entries []eventsEntry) iter.Seq[listedFile] {
	return func(yield func(listedFile) bool) {
		for _, e := range entries {
			if !yield(listedFile{e.eventsName, e.size}) {
				return
			}
		}
	}
}
