package dropin

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/server/storekey"
	"github.com/kiloraft/kiloraft/storage"
)

// etcdStoreKeyVariable is what people may write among etcd's variables.
const etcdStoreKeyVariable = "ETCD_STORE_KEY_FILE"

// checkStoreKeyFile refuses what looks like a wish for encryption, and would leave the store plain. It is called
// before the variable sets the flag.
func (f *Flags) checkStoreKeyFile(environment []string, variables map[string]string) error {
	name := cli.EnvName(cli.StoreKeyFlag)
	isSet := func(name string) bool {
		return slices.ContainsFunc(environment, func(entry string) bool { return strings.HasPrefix(entry, name+"=") })
	}
	switch {
	case f.isEmptied(cli.StoreKeyFlag):
		return cli.ErrEmptyStoreKeyFile
	case f.Given(cli.StoreKeyFlag) || variables[name] != "":
		return nil
	case isSet(name):
		return cli.ErrEmptyStoreKeyFile
	case isSet(etcdStoreKeyVariable):
		return errors.New(etcdStoreKeyVariable + " has no effect; rename it to " + name)
	}
	return nil
}

// readStoreKeys also refuses keys that do not open the store, before anything in the data directory has changed.
func (f *Flags) readStoreKeys(ctx context.Context, n *Node) (err error) {
	if n.Config.StoreKeys, err = storekey.Read(ctx, f.Text(cli.StoreKeyFlag), string(n.dir)); err != nil {
		return err
	}
	return storage.CheckKeys(n.dir.Store(), n.Config.StoreKeys)
}
