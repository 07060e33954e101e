package repository

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/backup/repository/internal/envelope"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// payloadFormat is the first byte of every payload.
const payloadFormat = 1

// extendedFormat takes its place in a payload that has more after the fields of payloadFormat.
const extendedFormat = 2

// extensible is a decoded payload that may have extendedFormat.
type extensible interface{ decodeExtension(*codec.Reader) }

// listMax bounds the elements of a list in a payload, and so the memory of its decoder. The longest are the leases of a
// cluster, and the ranges of a manifest.
const listMax = 1 << 21

// newPayload returns a buffer to which a payload is appended, with room for the envelope's header.
func newPayload() []byte { return append(make([]byte, envelope.HeaderBytes, 512), payloadFormat) }

// A File is sealed and ready for Writer.Put. It shares memory with the Builder that it was made of.
type File struct {
	Name    string
	content []byte
}

// Size returns the bytes of the file, after compression.
func (f File) Size() int { return len(f.content) }

func (r *Repository) label(name string) string { return string(r.header.cluster[:]) + name }

// seal makes a file of a buffer from newPayload, in place.
func (r *Repository) seal(name string, buffer []byte) (File, error) {
	content, err := envelope.Seal(r.key.bytes(), r.label(name), buffer)
	if err != nil {
		return File{}, fmt.Errorf("backup file %s: %w", name, err)
	}
	return File{Name: name, content: content}, nil
}

func fetch(ctx context.Context, l location.Location, name string) ([]byte, error) {
	file, err := l.Get(ctx, name)
	switch {
	case errors.Is(err, location.ErrNotFound):
		return nil, missing(name)
	case errors.Is(err, location.ErrTooLarge):
		return nil, &DamageError{File: name, Reason: location.ErrTooLarge.Error()}
	}
	return file, err
}

// A decoder reads a payload after its format. The result refers to the payload.
type decoder[T any] func(*codec.Reader) T

// readFile fetches, opens and decodes a file of a chain.
func readFile[T any](ctx context.Context, r *Repository, name string, decode decoder[T]) (value T, err error) {
	file, err := fetch(ctx, r.location, name)
	if err != nil {
		return value, err
	}
	return openFile(r, name, file, decode)
}

// openFile opens and decodes a file of a chain. It overwrites file.
func openFile[T any](r *Repository, name string, file []byte, decode decoder[T]) (value T, err error) {
	payload, err := envelope.Open(r.key.bytes(), r.label(name), file)
	if err != nil {
		return value, &DamageError{File: name, Reason: err.Error()}
	}
	return fromPayload(name, payload, decode)
}

func fromPayload[T any](name string, payload []byte, decode decoder[T]) (value T, err error) {
	r := codec.NewReader(payload)
	var decoded T
	newest := byte(payloadFormat)
	extension, isExtensible := any(&decoded).(extensible)
	if isExtensible {
		newest = extendedFormat
	}
	if len(payload) > 0 && payload[0] > newest {
		return value, refuse(ErrNewerFormat, "backup file %s has format %d, and this release reads format %d; use a newer kiloraft",
			name, payload[0], newest)
	}
	format := r.Format(payloadFormat, newest)
	decoded = decode(&r)
	if format == extendedFormat && r.Err() == nil {
		extension.decodeExtension(&r)
	}
	if err := r.Done(); err != nil {
		return value, &DamageError{File: name, Reason: err.Error()}
	}
	return decoded, nil
}

// readNumber reads a number that fits into a signed integer.
func readNumber(r *codec.Reader) int64 {
	n := r.Uvarint()
	if n >= 1<<63 {
		r.Fail("the number %d is too large", n)
		return 0
	}
	return int64(n)
}

func readRevision(r *codec.Reader) shard.Revision { return shard.Revision(readNumber(r)) }
func readInstant(r *codec.Reader) instant         { return instant(readNumber(r)) }

func readFlag(r *codec.Reader) bool {
	b := r.Byte()
	if b > 1 {
		r.Fail("a flag is %d", b)
	}
	return b == 1
}

func appendFlag(b []byte, flag bool) []byte {
	if flag {
		return append(b, 1)
	}
	return append(b, 0)
}

// readList reads a count and that many elements.
func readList[T any](r *codec.Reader, readElement func(*codec.Reader) T) (list []T) {
	n := r.Uvarint()
	if n > listMax {
		r.Fail("a list has %d elements", n)
	}
	for ; n > 0 && r.Err() == nil; n-- {
		list = append(list, readElement(r))
	}
	return list
}

func appendList[T any](b []byte, list []T, appendElement func([]byte, T) []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	for _, element := range list {
		b = appendElement(b, element)
	}
	return b
}
