package keys

import (
	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
)

// Commands returns `kv`, `txn`, `watch`, `lease` and `usage`.
func Commands(cc *cli.Context) []*cobra.Command {
	return []*cobra.Command{
		cli.Group("kv", "Read and write keys",
			kvPutCommand(cc), cli.ReadOnly(kvGetCommand(cc)), kvDelCommand(cc), kvEditCommand(cc), kvCasCommand(cc),
			kvAddCommand(cc), kvAppendCommand(cc), cli.ReadOnly(kvScanCommand(cc)), cli.ReadOnly(kvLsCommand(cc)),
			cli.ReadOnly(kvHistoryCommand(cc)), kvDelRangeCommand(cc), kvExportCommand(cc), kvImportCommand(cc)),
		cli.ReadOnly(txnCommand(cc)), // it rejects a batch with a write itself
		cli.ReadOnly(watchCommand(cc)),
		cli.Group("lease", "Grant, renew and revoke leases",
			leaseGrantCommand(cc), leaseRevokeCommand(cc), leaseKeepAliveCommand(cc),
			cli.ReadOnly(leaseListCommand(cc)), cli.ReadOnly(leaseShowCommand(cc))),
		cli.ReadOnly(usageCommand(cc)),
	}
}

// ImportCommand returns `import`.
func ImportCommand(cc *cli.Context) *cobra.Command {
	return cli.Group("import", "Import data from another key-value store", importEtcdCommand(cc))
}
