package certs

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	caName       = "ca"
	nodeName     = "node"
	clientPrefix = "client."
	certSuffix   = ".crt"
	keySuffix    = ".key"
)

func certFile(dir, name string) string { return filepath.Join(dir, name+certSuffix) }
func keyFile(dir, name string) string  { return filepath.Join(dir, name+keySuffix) }

// howToCreate returns the command that makes a missing file, for errors.
func howToCreate(name string) string {
	switch {
	case name == caName:
		return "kiloraft cert create-ca makes it"
	case name == nodeName:
		return "kiloraft cert create-node HOST... makes it"
	}
	return "kiloraft cert create-client " + strings.TrimPrefix(name, clientPrefix) + " makes it"
}

func invalidFile(path, format string, args ...any) error {
	return &shard.InvalidError{Field: path, Reason: fmt.Sprintf(format, args...)}
}

// read reads a file in a folder of certificates, and checks its mode if it has a key.
func read(path, name string) (*pemFile, error) {
	f, err := readPEM(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, invalidFile(path, "does not exist; %s", howToCreate(name))
	}
	if err != nil {
		return nil, err
	}
	return f, f.checkPrivate(os.Geteuid())
}

// readCerts returns all certificates in a file, at least one.
func readCerts(dir, name string) ([]*x509.Certificate, error) {
	f, err := read(certFile(dir, name), name)
	if err != nil {
		return nil, err
	}
	return f.certificates()
}

// readAuthorities returns the certificates in ca.crt.
func readAuthorities(dir string) ([]*x509.Certificate, error) {
	certs, err := readCerts(dir, caName)
	if err != nil {
		return nil, err
	}
	for _, c := range certs {
		oldRoot := c.Version == 1 && bytes.Equal(c.RawIssuer, c.RawSubject) // version 1 has no extension that could say so
		if !oldRoot && (!c.IsCA || !c.BasicConstraintsValid) {
			return nil, invalidFile(certFile(dir, caName), "has the certificate of %+q, which is not an authority", c.Subject.CommonName)
		}
	}
	return certs, nil
}

// readKey returns the private key in NAME.key or, if there is no such file, in NAME.crt.
func readKey(dir, name string) (crypto.Signer, error) {
	if _, err := os.Lstat(keyFile(dir, name)); errors.Is(err, fs.ErrNotExist) {
		if combined, err := read(certFile(dir, name), name); err == nil && combined.keyBlock() != nil {
			return combined.key()
		}
	}
	f, err := read(keyFile(dir, name), name)
	if err != nil {
		return nil, err
	}
	return f.key()
}

// ClientNames returns the names of the clients whose certificates are in a folder, in order.
func ClientNames(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, invalidFile(dir, "does not exist; kiloraft cert makes certificates in it")
	}
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if name, ok := strings.CutPrefix(e.Name(), clientPrefix); ok {
			if name, ok = strings.CutSuffix(name, certSuffix); ok {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return names, nil
}

// makeDir makes a folder for keys, or checks the mode of the existing one.
func makeDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	if info.Mode().Perm()&0o022 != 0 {
		return invalidFile(dir, "can be changed by others (mode %04o), who could put certificates of their own there; make it private: chmod 700 %s", info.Mode().Perm(), dir)
	}
	return nil
}

// outputFile is a file to write.
type outputFile struct {
	path string
	text []byte
	mode fs.FileMode
}

func pemCert(path string, der []byte) outputFile {
	return outputFile{path, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o644}
}

func pemKey(path string, key crypto.Signer) (outputFile, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return outputFile{}, err
	}
	return outputFile{path, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600}, nil
}

// write writes all files, or none if one exists and may not be overwritten.
func write(overwrite bool, files ...outputFile) error {
	for _, f := range files {
		switch _, err := os.Lstat(f.path); {
		case err == nil && !overwrite:
			return existsAlready(f.path)
		case err != nil && !errors.Is(err, fs.ErrNotExist):
			return err
		}
	}
	for _, f := range files {
		do := f.create
		if overwrite {
			do = f.replace
		}
		switch err := do(); {
		case errors.Is(err, fs.ErrExist):
			return existsAlready(f.path)
		case err != nil:
			return err
		}
	}
	return nil
}

func existsAlready(path string) error {
	return invalidFile(path, "exists already; --overwrite replaces it")
}

// create writes a new file. It returns fs.ErrExist if there is one.
func (f outputFile) create() error {
	file, err := os.OpenFile(f.path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, f.mode)
	if err != nil {
		return err
	}
	return f.writeAndClose(file)
}

// replace writes a file atomically: readers find the old file or the new one.
func (f outputFile) replace() error {
	// CreateTemp gives it mode 0600 from the beginning.
	file, err := os.CreateTemp(filepath.Dir(f.path), ".new-*")
	if err != nil {
		return err
	}
	if err := f.writeAndClose(file); err != nil {
		return err
	}
	if err := os.Rename(file.Name(), f.path); err != nil {
		_ = os.Remove(file.Name()) // it may have a key
		return err
	}
	return nil
}

// writeAndClose writes and closes an open file, and removes it on an error.
func (f outputFile) writeAndClose(file *os.File) error {
	_, err := file.Write(f.text)
	err = errors.Join(err, file.Chmod(f.mode), file.Sync(), file.Close())
	if err != nil {
		_ = os.Remove(file.Name()) // only the first error matters
		return fmt.Errorf("%s: %w", f.path, err)
	}
	return nil
}
