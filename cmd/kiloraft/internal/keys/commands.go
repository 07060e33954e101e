package keys

import (
	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
)

// Commands returns `kv`, `txn`, `watch`, `lease` and `usage`.
func Commands(cc *cli.Context) []*cobra.Command {
	return []*cobra.Command{
		cli.Group("kv", "Read and write keys",
			kvPutCommand(cc), kvGetCommand(cc), kvDelCommand(cc), kvEditCommand(cc), kvCasCommand(cc), kvAddCommand(cc),
			kvScanCommand(cc), kvLsCommand(cc), kvHistoryCommand(cc), kvDelRangeCommand(cc), kvExportCommand(cc),
			kvImportCommand(cc)),
		txnCommand(cc),
		watchCommand(cc),
		cli.Group("lease", "Grant, renew and revoke leases",
			leaseGrantCommand(cc), leaseRevokeCommand(cc), leaseKeepAliveCommand(cc), leaseListCommand(cc), leaseShowCommand(cc)),
		usageCommand(cc),
	}
}

// ImportCommand returns `import`.
func ImportCommand(cc *cli.Context) *cobra.Command {
	return cli.Group("import", "Import data from another key-value store", importEtcdCommand(cc))
}
