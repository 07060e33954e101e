package backup

import (
	"context"
	"fmt"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/repository"
)

// inherit opens the repository of another cluster, if this one was restored from it, or forced out of that cluster.
func (p *process) inherit(ctx context.Context) (*repository.Repository, error) {
	res, err := call(ctx, p.Admin.GetRestore, &pb.GetRestoreRequest{})
	if err != nil {
		return nil, fmt.Errorf("ask what the cluster was restored from: %w", err)
	}
	origin := repository.ParseOrigin(res.GetRestore().GetIdentity())
	r, err := repository.Inherit(ctx, patientLocation{p.Location, p.retry}, p.Key, p.Client.Cluster(), origin)
	if err == nil {
		p.Log.Info("this cluster was restored; the chains of earlier clusters are kept until you delete their "+
			"directories",
			"location", p.Location.String(), "first_cluster", r.ClusterID().String())
	}
	return r, err
}
