package rpc

// Requests may be compressed with gzip, as etcd allows. A few KiB of them can hold many MiB, so the method's bound and the budget
// apply to what comes out, while it comes out. Responses are never compressed: gRPC would queue a copy that the budget does not count.

import (
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
)

const (
	// inflaterBytes is about the memory of a gzip reader.
	inflaterBytes    = 64 << 10
	inflatedBytesMin = 512
)

var errNotGzip = status.Error(codes.InvalidArgument, "the request is marked as compressed, but is not valid gzip")

// inflate decompresses a request. The call holds the length of the result in addition, unless there is an error, which ends it.
func (c *Call) inflate(compressed mem.BufferSlice) (mem.Buffer, error) {
	if c.transport.RecvCompress() != gzip.Name {
		return nil, errNotGzip
	}
	if err := c.Memory.Reserve(inflaterBytes); err != nil {
		return nil, err
	}
	in := compressed.Reader()
	defer in.Close()
	out, err := encoding.GetCompressor(gzip.Name).Decompress(in)
	if err != nil {
		return nil, errNotGzip
	}
	var request []byte
	for err == nil && len(request) <= c.requestBytesMax {
		if len(request) == cap(request) {
			size := min(max(2*len(request), inflatedBytesMin), c.requestBytesMax+1)
			if err := c.Memory.Reserve(size - len(request)); err != nil {
				return nil, err
			}
			request = append(make([]byte, 0, size), request...)
		}
		var n int
		n, err = out.Read(request[len(request):cap(request)])
		request = request[:len(request)+n]
	}
	if closer, ok := out.(io.Closer); ok { // returns the reader to its pool
		_ = closer.Close()
	}
	switch {
	case len(request) > c.requestBytesMax:
		return nil, ErrTooLarge
	case err != io.EOF:
		return nil, errNotGzip
	}
	defer c.Memory.Release(inflaterBytes + cap(request) - len(request))
	return mem.SliceBuffer(append(make([]byte, 0, len(request)), request...)), nil
}
