package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// Peers says where a member finds its cluster if it cannot use its store. The flags may not: kubeadm lists only the
// member itself.
type Peers struct {
	Cluster   string   `json:"cluster"`
	Addresses []string `json:"addresses"` // of the other members
	// Rejoining says that the member has given up its store. An empty one joins at Addresses, and never founds.
	Rejoining bool `json:"rejoining"`
}

func (d Dir) peersFile() string { return d.Store() + ".peers" }

// OldStore returns the folder of the last store that the member has given up.
func (d Dir) OldStore() string { return d.Store() + ".old" }

// Peers returns what SavePeers has written, or the zero value.
func (d Dir) Peers() (Peers, error) {
	var peers Peers
	content, err := os.ReadFile(d.peersFile())
	if err == nil {
		err = json.Unmarshal(content, &peers)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Peers{}, fmt.Errorf("%s: %w", d.peersFile(), err)
	}
	return peers, nil
}

// SavePeers writes the peers durably. The directory must exist.
func (d Dir) SavePeers(peers Peers) error {
	content, _ := json.Marshal(peers) // strings always encode
	return replaceFile(d.peersFile(), bytes.NewReader(append(content, '\n')))
}

// GiveUpStore makes the store the OldStore, in place of an earlier one. A crash leaves the store where it is, or else a
// member that is rejoining.
func (d Dir) GiveUpStore(peers Peers) error {
	if _, err := os.Readlink(d.Store()); err == nil {
		return fmt.Errorf("%s is a link, and a new store would lie on another disk", d.Store())
	}
	if err := os.RemoveAll(d.OldStore()); err != nil {
		return err
	}
	peers.Rejoining = true
	if err := d.SavePeers(peers); err != nil {
		return err
	}
	if err := os.Rename(d.Store(), d.OldStore()); err != nil {
		return err
	}
	return syncDir(filepath.Dir(d.Store()))
}
