package debug

import (
	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/server/storekey"
	"github.com/kiloraft/kiloraft/storage/encryption"
)

const storeKeyUsage = "`FILE` with the key of an encrypted store, on any line; the store's key is not changed"

// readStoreKeys returns the keys of --store-key-file, or none without that flag.
func readStoreKeys(cc *cli.Context, cmd *cobra.Command, store string) (encryption.Keys, error) {
	path, err := cc.StoreKeyFile(cmd)
	if err != nil {
		return nil, err
	}
	return storekey.Read(cmd.Context(), path, store)
}
