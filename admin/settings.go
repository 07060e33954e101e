package admin

import (
	"context"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/rpc/await"
)

// ListSettings reads all settings from the meta shard.
func (s *Service) ListSettings(ctx context.Context, _ *pb.ListSettingsRequest) (*pb.ListSettingsResponse, error) {
	values, err := await.Meta(ctx, s.cfg.Catalog.ListSettings)
	if err != nil {
		return nil, err
	}
	r := &pb.ListSettingsResponse{}
	for i := range values {
		r.Settings = append(r.Settings, s.toSetting(&values[i]))
	}
	return r, nil
}

// SetSetting writes a setting to the meta shard. All nodes apply it within seconds.
func (s *Service) SetSetting(ctx context.Context, q *pb.SetSettingRequest) (*pb.SetSettingResponse, error) {
	if err := s.checkMayChange(ctx, q.Name); err != nil {
		return nil, err
	}
	return s.changeSetting(ctx, func(done func(catalog.SettingValue, error)) {
		s.cfg.Catalog.ChooseSetting(q.Name, q.Value, done)
	})
}

// ResetSetting gives a setting the value that it would have if no operator had set it.
func (s *Service) ResetSetting(ctx context.Context, q *pb.ResetSettingRequest) (*pb.SetSettingResponse, error) {
	if err := s.checkMayChange(ctx, q.Name); err != nil {
		return nil, err
	}
	return s.changeSetting(ctx, func(done func(catalog.SettingValue, error)) {
		s.cfg.Catalog.ResetSetting(q.Name, s.cfg.MemberSettings[q.Name], done)
	})
}

// checkMayChange returns an error unless a setting exists, and the caller may change it.
func (s *Service) checkMayChange(ctx context.Context, name string) error {
	setting, err := catalog.FindSetting(name)
	if err == nil && setting.RootOnly {
		err = requireRoot(ctx, "a change of "+setting.Name)
	}
	if err == nil {
		err = setting.CheckVersion(s.cfg.Node.ClusterVersions())
	}
	return err
}

func (s *Service) changeSetting(
	ctx context.Context, write func(done func(catalog.SettingValue, error)),
) (*pb.SetSettingResponse, error) {
	v, err := await.MetaWrite(ctx, write)
	if err != nil {
		return nil, err
	}
	switch v.Name {
	case catalog.PlacementPaused:
		s.awaitPlacement(ctx, func(c *clusterView) bool { return c.placement().Paused == (v.Value != 0) })
	case catalog.PlacementRebalance:
		s.awaitPlacement(ctx, func(c *clusterView) bool { return c.placement().Rebalance == (v.Value != 0) })
	case catalog.PlacementReplicas:
		s.awaitPlacement(ctx, func(c *clusterView) bool { return c.replicasSetting() == int(v.Value) })
	}
	return &pb.SetSettingResponse{Setting: s.toSetting(&v)}, nil
}

// applyTimeout bounds awaitPlacement. Without a leader of the meta shard placement does nothing anyway.
const applyTimeout = 5 * time.Second

// awaitPlacement waits until placement has applied a setting. Otherwise somebody who pauses it or stops rebalancing,
// and then adds a node, could find replicas there. And a status could be healthy by the former number of replicas.
func (s *Service) awaitPlacement(ctx context.Context, applied func(*clusterView) bool) {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	for ctx.Err() == nil {
		v, err := s.view(ctx, node.ReportQuery{Placement: true})
		if err == nil && v.placement() != nil && applied(v) {
			return
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

func (s *Service) toSetting(v *catalog.SettingValue) *pb.Setting {
	m := &pb.Setting{
		Name: v.Name, Kind: string(v.Kind), Value: v.Canonical(), Default: v.Format(v.Default), Min: v.Format(v.Min), Max: v.Format(v.Max),
		Doc: v.Doc, Set: v.Set, ZeroAllowed: v.Off,
	}
	if text, found := s.cfg.MemberSettings[v.Name]; found {
		if own, err := v.ParseValue(text); err == nil {
			m.MemberValue = own.Canonical()
		}
	}
	if v.Err != nil {
		m.Problem = v.Err.Error()
	}
	return m
}
