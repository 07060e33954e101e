package history

import (
	"bytes"
	"encoding/binary"
	"iter"
	"math"
	"slices"

	"github.com/kiloraft/kiloraft/replica/traffic"
)

const (
	// sampleBytesMax bounds a keySample. It has room for 1,300 keys that differ in their last 8 bytes, or for 60 ranges between the
	// longest keys that share nothing.
	sampleBytesMax = 16 << 10
	// drawsMax bounds the draws of a sample that is merged from others.
	drawsMax = 4 * traffic.SampleSize
)

// access is a key, or the range [start, end), with an estimate of its requests.
type access struct {
	start, end []byte
	requests   float64
}

// keySample is an immutable list of accesses in order of key. Each is packed as its start, its end and its number of draws. A key is
// packed as the length that it shares with the start before it, the length of the rest, and the rest.
// Nodes exchange these bytes in pb.StepKeys.
type keySample struct {
	packed          []byte
	requestsPerDraw float64
}

// newKeySample draws from accesses, which it sorts, as often as draws and bytesMax allow. See drawer for offset.
func newKeySample(accesses []access, draws, bytesMax int, offset float64) keySample {
	var requests float64
	for i := range accesses {
		requests += accesses[i].requests
	}
	if requests == 0 {
		return keySample{}
	}
	slices.SortFunc(accesses, func(a, b access) int {
		if order := bytes.Compare(a.start, b.start); order != 0 {
			return order
		}
		return bytes.Compare(a.end, b.end)
	})
	packed := make([]byte, 0, 2*bytesMax)
	for {
		d := newDrawer(requests, draws, offset)
		if packed = pack(packed[:0], accesses, d); len(packed) <= bytesMax {
			return keySample{bytes.Clone(packed), d.interval}
		}
		draws = draws * (bytesMax * 9 / 10) / len(packed)
	}
}

func pack(b []byte, accesses []access, d drawer) []byte {
	var previous []byte
	draws := 0
	for i := range accesses {
		a := &accesses[i]
		draws += d.pass(a.requests)
		repeats := i+1 < len(accesses) && bytes.Equal(a.start, accesses[i+1].start) && bytes.Equal(a.end, accesses[i+1].end)
		if draws > 0 && !repeats {
			b = binary.AppendUvarint(packKey(packKey(b, a.start, previous), a.end, a.start), uint64(draws))
			previous, draws = a.start, 0
		}
	}
	return b
}

func packKey(b, key, previous []byte) []byte {
	shared := sharedLength(key, previous)
	return append(append(b, byte(shared), byte(len(key)-shared)), key[shared:]...)
}

func sharedLength(a, b []byte) (n int) {
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}

// all yields the accesses in order. Their keys are valid until the next one.
func (s keySample) all() iter.Seq[access] {
	return func(yield func(access) bool) {
		start, end := make([]byte, 0, traffic.KeyBytesMax), make([]byte, 0, traffic.KeyBytesMax)
		for b := s.packed; len(b) > 0; {
			start, b = unpackKey(start, start, b)
			end, b = unpackKey(end, start, b)
			draws, n := binary.Uvarint(b)
			if b = b[n:]; !yield(access{start, end, float64(draws) * s.requestsPerDraw}) {
				return
			}
		}
	}
}

func unpackKey(memory, previous, b []byte) (key, rest []byte) {
	shared, end := int(b[0]), 2+int(b[1])
	return append(append(memory[:0], previous[:shared]...), b[2:end]...), b[end:]
}

// isValid reports whether a sample of another node can be read and drawn from.
func (s keySample) isValid() bool {
	startLength := 0
	for b := s.packed; len(b) > 0; {
		for _, isStart := range [...]bool{true, false} {
			if len(b) < 2 {
				return false
			}
			shared, rest := int(b[0]), int(b[1])
			if shared > startLength || shared+rest > math.MaxUint8 || 2+rest > len(b) {
				return false
			}
			if isStart {
				startLength = shared + rest
			}
			b = b[2+rest:]
		}
		_, n := binary.Uvarint(b)
		if n <= 0 {
			return false
		}
		b = b[n:]
	}
	isRate := s.requestsPerDraw >= math.SmallestNonzeroFloat32 && s.requestsPerDraw <= math.MaxFloat32
	return isRate || len(s.packed) == 0
}

func (s keySample) scaled(factor float64) keySample {
	return keySample{s.packed, s.requestsPerDraw * factor}
}

// mergeKeySamples returns one sample that stands for the requests of several.
func mergeKeySamples(samples []keySample, bytesMax int, offset float64) keySample {
	var accesses []access
	for _, s := range samples {
		for a := range s.all() {
			accesses = append(accesses, access{bytes.Clone(a.start), bytes.Clone(a.end), a.requests})
		}
	}
	return newKeySample(accesses, drawsMax*bytesMax/sampleBytesMax, bytesMax, offset)
}

// drawer samples systematically: it draws every so many requests, in order of key. So the requests of any range of keys are off by
// less than one draw. Independent draws would be off by the square root of their number.
type drawer struct {
	interval float64 // requests between two draws
	next     float64 // requests before the next draw
}

// newDrawer returns a drawer for so many requests. offset is a random number between 0 and 1, without which the same keys would
// always be left out.
func newDrawer(requests float64, draws int, offset float64) drawer {
	interval := requests / float64(draws)
	return drawer{interval, interval * offset}
}

// pass returns the number of draws among the next requests.
func (d *drawer) pass(requests float64) (draws int) {
	for d.next -= requests; d.next < 0; d.next += d.interval {
		draws++
	}
	return draws
}
