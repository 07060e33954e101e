package standby

import (
	"context"

	"github.com/kiloraft/kiloraft/migrate/etcdimport"
)

// CheckV2Keys returns etcdimport.ErrV2Keys if the source is an etcd with keys that the standby would lack. It changes
// nothing, and passes once the standby has a source: a later refusal would stop replication, which loses more.
func CheckV2Keys(ctx context.Context, cfg Config) error {
	status, err := readStandby(ctx, cfg.Standby)
	if err != nil || status.Record.Source != nil {
		return err
	}
	source, err := connect(ctx, cfg, status)
	if err != nil {
		return err
	}
	defer source.Close()
	if e, ok := source.(*etcd); ok && etcdimport.ServesV2Keys(ctx, e.cfg) {
		return etcdimport.ErrV2Keys
	}
	return nil
}
