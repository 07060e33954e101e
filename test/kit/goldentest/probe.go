package goldentest

import (
	"bytes"
	"slices"
)

// A probe asks a decoder itself what it accepts, so that no table in a test has to follow the decoder. It
// tries other values for one byte of a valid sample. The fields after that byte may depend on its value, and
// those of a future kind are unknown. So the probe also replaces them with runs of one small number, which
// read as any sequence of varints, flags and short strings. A kind that accepts no such run is missed;
// List.Constants covers that.

// runBytesMax is more than the fixed fields of any encoding take.
const runBytesMax = 48

// Accepted is a line of a List, with an input that the decoder has accepted for it.
type Accepted struct {
	Line  string
	Input []byte
}

// ErrorOf returns a function that has only the error of decode.
func ErrorOf[T any](decode func([]byte) (T, error)) func([]byte) error {
	return func(b []byte) error {
		_, err := decode(b)
		return err
	}
}

// Values adds a line "<what> <value>" for each value that decode accepts at an offset of the sample.
func (l *List) Values(what string, sample []byte, offset int, decode func([]byte) error) (accepted []Accepted) {
	l.t.Helper()
	l.requireValid(what, sample, decode)
	for value := range 256 {
		if input := withValue(sample, offset, byte(value), decode); input != nil {
			accepted = append(accepted, Accepted{l.Add("%s %d", what, value), input})
		}
	}
	return accepted
}

// Flags adds a line "<what> <bit>" for each bit that decode accepts at an offset of the sample, alone, with
// one other bit, or with those of the sample.
func (l *List) Flags(what string, sample []byte, offset int, decode func([]byte) error) (accepted []Accepted) {
	l.t.Helper()
	l.requireValid(what, sample, decode)
	for bit := byte(1); bit != 0; bit <<= 1 {
		for _, others := range []byte{0, 1, 2, 4, 8, 16, 32, 64, 128, sample[offset]} {
			if input := withValue(sample, offset, bit|others, decode); input != nil {
				accepted = append(accepted, Accepted{l.Add("%s %#02x", what, bit), input})
				break
			}
		}
	}
	return accepted
}

// Extension adds a line if decode accepts the sample with further bytes at its end, as it does after an
// optional field was appended to a format.
func (l *List) Extension(what string, sample []byte, decode func([]byte) error) []Accepted {
	l.t.Helper()
	l.requireValid(what, sample, decode)
	if input := complete(sample, 1, decode); input != nil {
		return []Accepted{{l.Add("%s with further bytes", what), input}}
	}
	return nil
}

// withValue returns an input that decode accepts, with value at an offset and the sample's bytes before it, or nil.
func withValue(sample []byte, offset int, value byte, decode func([]byte) error) []byte {
	input := bytes.Clone(sample)
	input[offset] = value
	if decode(input) == nil {
		return input
	}
	return complete(input[:offset+1], 0, decode)
}

func (l *List) requireValid(what string, sample []byte, decode func([]byte) error) {
	l.t.Helper()
	if err := decode(sample); err != nil {
		l.t.Fatalf("%s: the sample %x is refused: %v", what, sample, err)
	}
}

// complete returns prefix and a run of at least runBytesMin bytes that decode accepts, or nil.
func complete(prefix []byte, runBytesMin int, decode func([]byte) error) []byte {
	for fill := range byte(3) {
		input := slices.Concat(prefix, bytes.Repeat([]byte{fill}, runBytesMax))
		for end := len(prefix) + runBytesMin; end <= len(input); end++ {
			if decode(input[:end:end]) == nil {
				return input[:end:end]
			}
		}
	}
	return nil
}
