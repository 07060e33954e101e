package admin

import (
	"context"
	"crypto/rand"
	"math"

	"github.com/kiloraft/kiloraft/access/auth"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// ExportPolicy returns the users and roles, without the token key, and on request their last changes.
func (s *Service) ExportPolicy(ctx context.Context, q *pb.ExportPolicyRequest) (*pb.ExportPolicyResponse, error) {
	after := uint64(math.MaxUint64)
	if q.ChangesAfter != nil {
		after = *q.ChangesAfter
	}
	history, err := await.Meta(ctx, func(done func(auth.History, error)) {
		s.cfg.Node.Policy().ReadHistory(after, done)
	})
	if err != nil {
		return nil, err
	}
	exported, err := history.Policy.Export()
	return &pb.ExportPolicyResponse{Policy: exported, Changes: auth.AppendChanges(nil, history.Changes...)}, err
}

// ImportPolicy replaces the users and roles during a restore.
//
// A call that is slow must not undo what users change after the restore's end. So it replaces only the policy that it has read
// before it found the restore running.
func (s *Service) ImportPolicy(ctx context.Context, q *pb.ImportPolicyRequest) (*pb.ImportPolicyResponse, error) {
	err := s.replacePolicy(ctx, q.Policy, func() error { return s.requireLoading(ctx, q.RestoreId) })
	return &pb.ImportPolicyResponse{}, err
}

func (s *Service) replacePolicy(ctx context.Context, exported []byte, check func() error) error {
	if len(exported) > auth.RecordBytesMax {
		return auth.ErrTooLarge
	}
	imported, err := auth.DecodeExport(exported)
	if err != nil {
		return invalidf("policy", "is not an export: %v", err)
	}
	before, err := await.Meta(ctx, s.cfg.Node.Policy().Read)
	if err != nil {
		return err
	}
	if err := check(); err != nil {
		return err
	}
	adopt, err := s.adoptRevocations(ctx, before.Policy().Revocations, imported.Revocations)
	if err != nil {
		return err
	}
	tokenKey := make([]byte, auth.TokenKeyBytes)
	rand.Read(tokenKey)
	_, err = await.MetaWrite(ctx, func(done func(*auth.Policy, error)) {
		s.cfg.Node.Policy().Change(func(current *auth.View, next *auth.Policy) error {
			if current.Policy().Revision != before.Policy().Revision {
				return shard.ErrBusy
			}
			next.Replace(imported, tokenKey)
			return adopt(next)
		}, done)
	})
	return err
}
