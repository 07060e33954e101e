package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/codec"
)

// bytesCodec is a gRPC codec that sends a []byte in place of an encoded protobuf message.
type bytesCodec struct{}

func (bytesCodec) Name() string { return "proto" }
func (bytesCodec) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(v.([]byte))}, nil
}
func (bytesCodec) Unmarshal(data mem.BufferSlice, v any) error {
	*v.(*[]byte) = data.Materialize()
	return nil
}

// invoke calls a unary method with a message that is already encoded.
func (s *server) invoke(method string, message []byte) (answer []byte, err error) {
	ctx, cancel := context.WithTimeout(s.ctx, 20*time.Second)
	defer cancel()
	return answer, s.conn.Invoke(ctx, method, message, &answer, grpc.ForceCodecV2(bytesCodec{}))
}

// badMessages returns bytes that are not a protobuf message, for every unary method, and messages
// that no client sends.
func badMessages() (cases []badInput) {
	rnd := rand.New(rand.NewPCG(5, 6))
	for _, service := range []grpc.ServiceDesc{etcdpb.KV_ServiceDesc, etcdpb.Lease_ServiceDesc, etcdpb.Maintenance_ServiceDesc, pb.Cluster_ServiceDesc, pb.Admin_ServiceDesc, pb.Peer_ServiceDesc,
		pb.Debug_ServiceDesc, pb.Diagnosis_ServiceDesc} {
		for _, m := range service.Methods {
			method := "/" + service.ServiceName + "/" + m.MethodName
			random := append([]byte{0x07}, make([]byte, 100)...) // wire type 7 does not exist
			for i := 1; i < len(random); i++ {
				random[i] = byte(rnd.Uint32())
			}
			for name, b := range map[string][]byte{"cut short": {0x0a, 0x7f, 'x'}, "random": random} {
				cases = append(cases, badInput{fmt.Sprintf("%s, %s", method, name), func(s *server) error {
					_, err := s.invoke(method, b)
					if strings.HasPrefix(method, "/etcd") {
						return wantCode(err, codes.InvalidArgument)
					}
					if status.Code(err) != codes.Internal || !strings.Contains(err.Error(), "unmarshal") {
						return fmt.Errorf("%v", err)
					}
					return nil
				}})
			}
		}
	}
	put, err := proto.Marshal(&etcdpb.PutRequest{Key: []byte("x"), Value: []byte("y")})
	if err != nil {
		panic(err)
	}
	return append(cases, []badInput{
		{"deeply nested groups", func(s *server) error {
			_, err := s.invoke(etcdpb.KV_Put_FullMethodName, bytes.Repeat([]byte{0x0b}, 1<<20))
			return wantCode(err, codes.InvalidArgument)
		}},
		{"deeply nested unknown fields", func(s *server) error {
			b := []byte{}
			for range 200 { // each field is in the one before
				b = codec.AppendBytes([]byte{0xfa, 0x3f}, b)
			}
			_, err := s.invoke(etcdpb.KV_Range_FullMethodName, b)
			return wantEtcdError(err, rpctypes.ErrGRPCEmptyKey) // without the unknown fields the request is empty
		}},
		{"unknown fields", func(s *server) error {
			b := append(append([]byte{}, put...), 0xfa, 0x3f, 3, 1, 2, 3, 0x98, 0x75, 7)
			return errors.Join(errorOf(s.invoke(etcdpb.KV_Put_FullMethodName, b)), errorOf(s.kv.DeleteRange(s.ctx, &etcdpb.DeleteRangeRequest{Key: []byte("x")})))
		}},
		{"a field of another type", func(s *server) error {
			_, err := s.invoke(etcdpb.KV_Range_FullMethodName, []byte{0x08, 5}) // a number as the key
			if err == nil {
				return errors.New("accepted")
			}
			return nil
		}},
		{"text that is not UTF-8", func(s *server) error {
			_, err := s.invoke(pb.Admin_SetSetting_FullMethodName, []byte{0x0a, 2, 0xff, 0xfe})
			return wantCode(err, codes.Internal)
		}},
		{"a message that is too large", func(s *server) error {
			_, err := s.invoke(pb.Cluster_Info_FullMethodName, make([]byte, api.PeerFrameBytesMax+1))
			return wantCode(err, codes.ResourceExhausted)
		}},
		{"a message of etcd's API that is too large", func(s *server) error {
			_, err := s.invoke(etcdpb.KV_Put_FullMethodName, make([]byte, api.PeerFrameBytesMax+1))
			return wantEtcdError(err, rpctypes.ErrGRPCRequestTooLarge)
		}},
		{"an unknown method", func(s *server) error {
			_, err := s.invoke("/etcdserverpb.KV/Frob", nil)
			return wantCode(err, codes.Unimplemented)
		}},
		{"an unknown service", func(s *server) error {
			_, err := s.invoke("/kiloraft.v9.KV/Get", nil)
			return wantCode(err, codes.Unimplemented)
		}},
		{"a unary call of a stream", func(s *server) error {
			ctx, cancel := context.WithTimeout(s.ctx, 20*time.Second)
			defer cancel()
			var answer []byte
			if err := s.conn.Invoke(ctx, api.OperationsStreamMethod, put, &answer, grpc.ForceCodecV2(bytesCodec{})); err == nil {
				return errors.New("answered")
			}
			return nil
		}},
	}...)
}

// wantEtcdError returns an error unless err has the code and the whole text of want.
func wantEtcdError(err, want error) error {
	if !errors.Is(err, want) {
		return fmt.Errorf("%v, want %v", err, want)
	}
	return nil
}

func wantCode(err error, want codes.Code) error {
	if status.Code(err) != want {
		return fmt.Errorf("%v, want code %v", err, want)
	}
	return nil
}
