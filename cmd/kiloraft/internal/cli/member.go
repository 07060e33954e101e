package cli

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/etcd/datadir"
)

// adviseMember prints how a command that has failed without certificates reaches a member of `kiloraft etcd` nearby.
// The command does not go there by itself: it may be meant for a node that is down.
func (cc *Context) adviseMember(cmd *cobra.Command) {
	if !cc.usedPlaintext || cc.responded.Load() {
		return
	}
	below, _ := filepath.Glob("*/member")
	for i := range below {
		below[i] = filepath.Dir(below[i])
	}
	usual := []string{"/var/lib/etcd", "/var/lib/etcd/default"} // kubeadm's and Debian's
	for _, dir := range slices.Concat([]string{cc.Variable("ETCD_DATA_DIR"), "."}, below, usual) {
		if flags := datadir.Dir(dir).CommandFlags(); flags != "" {
			fmt.Fprintf(cc.Stderr, "To reach the member of `kiloraft etcd` here: %s %s\n", cmd.CommandPath(), flags)
			return
		}
	}
}

// StoppedStorePath is StorePath, and also takes the data directory of `kiloraft etcd`.
func (cc *Context) StoppedStorePath(text string) (string, error) {
	path, err := cc.StorePath(text)
	if store := datadir.Dir(path).Store(); path != "" && hasFiles(store) {
		return store, err
	}
	return path, err
}
