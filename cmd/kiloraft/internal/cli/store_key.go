package cli

import (
	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/internal/input"
)

// StoreKeyFlag names the file with the keys of a store.
const StoreKeyFlag = "store-key-file"

// ErrEmptyStoreKeyFile refuses a flag or a variable without a value, which most others may lack. A template that has
// lost the path would otherwise start a plain store.
var ErrEmptyStoreKeyFile = Usagef("--%s or %s is empty; set it to the path of the key file, or remove it if the store "+
	"is not to be encrypted", StoreKeyFlag, EnvName(StoreKeyFlag))

// AddStoreKeyFlag adds --store-key-file to a command that opens a store.
func (cc *Context) AddStoreKeyFlag(cmd *cobra.Command, usage string) {
	cmd.Flags().Var(cc.PathFlag(new(string)), StoreKeyFlag, usage)
	GiveVariables(cmd, StoreKeyFlag)
}

// StoreKeyFile returns the value of that flag, or "" if nothing has set it.
func (cc *Context) StoreKeyFile(cmd *cobra.Command) (string, error) {
	flag := cmd.Flags().Lookup(StoreKeyFlag)
	_, hasVariable := cc.LookupEnv(EnvName(StoreKeyFlag))
	if input.Clean(flag.Value.String()) == "" && (flag.Changed || hasVariable) {
		return "", ErrEmptyStoreKeyFile
	}
	return flag.Value.String(), nil
}
