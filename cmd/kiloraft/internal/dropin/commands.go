package dropin

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"

	"github.com/kiloraft/kiloraft/internal/words"
)

// SaveCommandFlags returns the flags with which Kiloraft's commands reach the member at an address, and leaves them in
// the data directory.
func (n *Node) SaveCommandFlags(address string) (flags string, err error) {
	p := n.Config.Peers
	dir := filepath.Dir(cmp.Or(p.SecretFile, p.CertFile))
	hasKubeadmsNames := p.AuthoritiesFile == dir+"/ca.crt" && p.CertFile == dir+"/peer.crt" &&
		p.KeyFile == dir+"/peer.key" && p.ClientCertFile == ""
	if p.SecretFile == "" && !hasKubeadmsNames { // which --certs-dir needs
		dir = n.dir.File("kiloraft.certs")
		err = errors.Join(os.MkdirAll(dir, 0o700), link(p.AuthoritiesFile, dir+"/ca.crt"),
			link(p.CertFile, dir+"/peer.crt"), link(cmp.Or(p.ClientCertFile, p.CertFile), dir+"/peer-client.crt"),
			link(p.KeyFile, dir+"/peer.key"), link(cmp.Or(p.ClientKeyFile, p.KeyFile), dir+"/peer-client.key"))
	}
	dir, pathErr := filepath.Abs(dir)
	flags = "--endpoints " + words.ShellQuote(address) + " --certs-dir " + words.ShellQuote(dir)
	return flags, errors.Join(err, pathErr, n.dir.SaveCommandFlags(flags))
}

func link(target, name string) error {
	target, err := filepath.Abs(target)
	if old, _ := os.Readlink(name); err != nil || old == target {
		return err
	}
	_ = os.Remove(name) // or else the next call fails
	return os.Symlink(target, name)
}
