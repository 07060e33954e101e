package etcdsnapshot

import (
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"compress/lzw"
	"compress/zlib"
	"context"
	"fmt"
	"io"
	"os/exec"
	"strings"

	"github.com/klauspost/compress/zstd"
)

// windowBytesMax bounds the memory of a decompressor. It is enough for the highest levels of zstd and xz.
const windowBytesMax = 128 << 20

type decompressor func(context.Context, io.Reader) (io.ReadCloser, error)

// decompressorOf returns the decompressor for a file that begins with head, or nil.
func decompressorOf(head []byte) decompressor {
	switch {
	case hasPrefix(head, "\x1f\x8b\x08"):
		return func(_ context.Context, r io.Reader) (io.ReadCloser, error) { return gzip.NewReader(r) }
	case hasPrefix(head, "\x28\xb5\x2f\xfd", "\x50\x2a\x4d\x18"): // pzstd writes the latter
		return readZstd
	case hasPrefix(head, "BZh"):
		return func(_ context.Context, r io.Reader) (io.ReadCloser, error) {
			return io.NopCloser(bzip2.NewReader(r)), nil
		}
	case hasPrefix(head, "\xfd7zXZ\x00"):
		return readXZ
	}
	// Gardener also writes zlib and LZW. They have no mark that tells them from other files, so they are tried.
	for _, decompress := range []decompressor{
		func(_ context.Context, r io.Reader) (io.ReadCloser, error) { return zlib.NewReader(r) },
		func(_ context.Context, r io.Reader) (io.ReadCloser, error) { return lzw.NewReader(r, lzw.LSB, 8), nil },
	} {
		if plain, err := decompress(context.Background(), bytes.NewReader(head)); err == nil {
			if start, _ := io.ReadAll(io.LimitReader(plain, headBytes)); isDatabase(start) {
				return decompress
			}
		}
	}
	return nil
}

func readZstd(_ context.Context, r io.Reader) (io.ReadCloser, error) {
	d, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(windowBytesMax))
	if err != nil {
		return nil, err
	}
	return d.IOReadCloser(), nil
}

// readXZ runs the program xz, because the standard library lacks its format.
func readXZ(ctx context.Context, r io.Reader) (io.ReadCloser, error) {
	var complaint strings.Builder
	plain, out := io.Pipe()
	xz := exec.CommandContext(ctx, "xz", "-dc", fmt.Sprint("--memlimit-decompress=", windowBytesMax))
	xz.Stdin, xz.Stdout, xz.Stderr = r, out, &complaint
	if err := xz.Start(); err != nil {
		return nil, fmt.Errorf("it needs the program xz; install that, or unpack the file elsewhere: %w", err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		err := xz.Wait()
		if err != nil {
			err = fmt.Errorf("%w: %s", err, strings.TrimSpace(complaint.String()))
		}
		out.CloseWithError(err)
	}()
	return programOutput{plain, done}, nil
}

// programOutput is closed only when its program has let go of its input, which the caller may read further.
type programOutput struct {
	*io.PipeReader
	done <-chan struct{}
}

func (p programOutput) Close() error {
	defer func() { <-p.done }()
	return p.PipeReader.Close()
}

func isDatabase(head []byte) bool {
	return len(head) >= pageHeaderBytes+4 && native.Uint32(head[pageHeaderBytes:]) == magic
}

func isTar(head []byte) bool {
	const magicOffset = 257
	return len(head) > magicOffset && hasPrefix(head[magicOffset:], "ustar")
}

func isEncrypted(head []byte) bool {
	return hasPrefix(head, "age-encryption.org/", "-----BEGIN AGE", "-----BEGIN PGP MESSAGE", "Salted__")
}

func hasPrefix(head []byte, prefixes ...string) bool {
	for _, prefix := range prefixes {
		if bytes.HasPrefix(head, []byte(prefix)) {
			return true
		}
	}
	return false
}
