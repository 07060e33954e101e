package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
)

// Intent is how a member was meant to get its cluster. Some supervisors leave these flags out once the directory has
// files. If the member had not joined by then, their defaults would found a second cluster.
type Intent struct {
	PeerURLs string `json:"initial-advertise-peer-urls"`
	Cluster  string `json:"initial-cluster"`
	State    string `json:"initial-cluster-state"`
	Token    string `json:"initial-cluster-token"`
	// ListedURLs, unless it is "", is what the cluster's list has in place of PeerURLs.
	ListedURLs string `json:"listed-peer-urls,omitempty"`
	// Fulfilled says that the store has had an identity. A crash may leave it false until the next start.
	Fulfilled bool `json:"fulfilled"`
}

// List sets ListedURLs.
func (i *Intent) List(urls []string) {
	i.ListedURLs = strings.Join(urls, ",")
	if i.ListedURLs == i.PeerURLs {
		i.ListedURLs = ""
	}
}

func (d Dir) intentFile() string { return d.Store() + ".json" }

// Intent returns what SaveIntent has written, or the zero value.
func (d Dir) Intent() (Intent, error) {
	var intent Intent
	content, err := os.ReadFile(d.intentFile())
	if errors.Is(err, fs.ErrNotExist) {
		return intent, nil
	}
	if err == nil {
		err = json.Unmarshal(content, &intent)
	}
	if err != nil {
		return intent, fmt.Errorf("%s: %w; remove it, and give the flags --initial-* again", d.intentFile(), err)
	}
	return intent, nil
}

// SaveIntent writes the intent durably.
func (d Dir) SaveIntent(intent Intent) error {
	content, _ := json.MarshalIndent(intent, "", "  ") // strings always encode
	return WriteFile(d.intentFile(), append(content, '\n'))
}
