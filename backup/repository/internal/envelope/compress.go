package envelope

import (
	"fmt"
	"runtime"
	"sync"

	"github.com/klauspost/compress/zstd"
)

const (
	// A large payload is compressed only if samples of it shrink by a sixteenth.
	samples     = 16
	sampleBytes = 16 << 10

	// codersMax bounds the payloads that are compressed at once, and those that are decompressed.
	codersMax = 4
)

var encoder = sync.OnceValue(func() *zstd.Encoder {
	return must(zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(1<<20),
		zstd.WithEncoderCRC(false), zstd.WithEncoderConcurrency(min(runtime.GOMAXPROCS(0), codersMax))))
})

var decoder = sync.OnceValue(func() *zstd.Decoder {
	return must(zstd.NewReader(nil, zstd.WithDecoderMaxMemory(PayloadBytesMax), zstd.WithDecodeAllCapLimit(true),
		zstd.WithDecoderConcurrency(min(runtime.GOMAXPROCS(0), codersMax))))
})

var frames = sync.Pool{New: func() any { return new([]byte) }}

// compressInPlace replaces the start of payload by a frame, and returns the frame's length. If that
// would save too little, it changes nothing and returns the payload's length.
func compressInPlace(payload []byte) int {
	frame := frames.Get().(*[]byte)
	defer frames.Put(frame)
	shrinks := func(b []byte) bool {
		*frame = encoder().EncodeAll(b, (*frame)[:0])
		return len(*frame) < len(b)-len(b)/16
	}
	if len(payload) > 4*samples*sampleBytes && !shrinks(sample(payload)) || !shrinks(payload) {
		return len(payload)
	}
	return copy(payload, *frame)
}

func sample(payload []byte) []byte {
	b := make([]byte, 0, samples*sampleBytes)
	for i := range samples {
		b = append(b, payload[len(payload)/samples*i:][:sampleBytes]...)
	}
	return b
}

// decompress allocates the size that the frame states, and fails if there is more.
func decompress(frame []byte) ([]byte, error) {
	const (
		unstatedBytesMax = 256 // a smaller frame may have no size
		slackBytes       = 16  // with them the decoder takes its fast path up to the end
	)
	var header zstd.Header
	_ = header.Decode(frame) // DecodeAll returns the error
	if header.FrameContentSize > PayloadBytesMax {
		return nil, fmt.Errorf("it states a size of %d bytes, which exceeds the limit", header.FrameContentSize)
	}
	payload, err := decoder().DecodeAll(frame, make([]byte, 0, max(header.FrameContentSize, unstatedBytesMax)+slackBytes))
	if err != nil {
		return nil, fmt.Errorf("it cannot be decompressed: %w", err)
	}
	return payload, nil
}
