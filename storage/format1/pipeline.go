package format1

import (
	"fmt"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/storage"
)

// chunkBytes of records are handed over at once.
const chunkBytes = 256 << 10

// emitter takes records in the order of their keys, and keeps neither slice.
type emitter func(key, value []byte) error

// pipeline passes what produce emits to consume, which runs on another goroutine. Reading and writing small
// records cost about the same, and each gets a core. Neither function runs any more when pipeline returns.
func pipeline(produce func(emitter) error, consume emitter) (err error) {
	// Two chunks go round: one is filled while the other is consumed.
	full, empty := make(chan []byte, 2), make(chan []byte, 2)
	empty <- nil
	var consumeErr error // read after ended is closed
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		consumeErr = consumeChunks(full, empty, consume)
	}()
	defer func() {
		close(full)
		if <-ended; err == nil {
			err = consumeErr
		}
	}()

	var chunk []byte
	err = produce(func(key, value []byte) error {
		if chunk = codec.AppendBytes(codec.AppendBytes(chunk, key), value); len(chunk) < chunkBytes {
			return nil
		}
		full <- chunk
		select {
		case chunk = <-empty:
			return nil
		case <-ended:
			return consumeErr
		}
	})
	if err == nil {
		full <- chunk
	}
	return err
}

func consumeChunks(full <-chan []byte, empty chan<- []byte, consume emitter) (err error) {
	defer recoverDamage(&err)
	for chunk := range full {
		for r := codec.NewReader(chunk); r.Len() > 0; {
			if err := consume(r.Bytes(), r.Bytes()); err != nil {
				return err
			}
		}
		empty <- chunk[:0]
	}
	return nil
}

// recoverDamage is deferred. Pebble and its key schema panic on some damage that checksums do not show.
func recoverDamage(err *error) {
	if r := recover(); r != nil {
		*err = fmt.Errorf("%w: %v", storage.ErrDamaged, r)
	}
}
