package main

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/internal/certs"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/shard"
)

// certRecord is a new certificate as JSON.
type certRecord struct {
	Kind        string    `json:"kind"` // ca, node or client
	Role        string    `json:"role"` // node, client or admin; empty for a CA
	Name        string    `json:"name"`
	Hosts       []string  `json:"hosts"`
	Serial      string    `json:"serial"` // hexadecimal
	ValidFrom   time.Time `json:"valid_from"`
	ValidUntil  time.Time `json:"valid_until"`
	Certificate string    `json:"certificate"` // file
	Key         string    `json:"key"`         // file
}

// certFilesHelp ends the help of commands that write certificates.
const certFilesHelp = "\nThis fails if a file exists, unless --overwrite is given. Only their owner can read key files."

func (a *app) certCreateCACommand() *cobra.Command {
	var r certs.Request
	cmd := &cobra.Command{
		Use:   "create-ca --certs-dir DIR",
		Short: "Create a certificate authority",
		Long: "Create a certificate authority (CA), which signs the certificates of nodes and clients: ca.crt and ca.key. " +
			"Whoever has ca.key can create certificates of any role. Keep it off the nodes; they only need ca.crt." + certFilesHelp,
		Example: `  kiloraft cert create-ca --certs-dir ./certs
  kiloraft cert create-ca --certs-dir ./ca --valid-for 1825d`,
		Args: noArguments,
		RunE: func(*cobra.Command, []string) error {
			return a.createCert("ca", &r, func() (certs.Created, error) { return certs.CreateCA(r) })
		},
	}
	a.addCertFlags(cmd, &r, certs.CAValidity)
	return cmd
}

func (a *app) certCreateNodeCommand() *cobra.Command {
	var r certs.Request
	cmd := &cobra.Command{
		Use:   "create-node HOST... --certs-dir DIR",
		Short: "Create the certificate of a node",
		Long: "Create the certificate of a node: node.crt and node.key, and a copy of ca.crt if the CA is in another folder. " +
			"Name every host name and IP address at which nodes and clients reach the node: those in --advertise, --join, " +
			"--endpoints and --http. The certificate expires with the CA at the latest." + certFilesHelp,
		Example: `  kiloraft cert create-node localhost 127.0.0.1 --certs-dir ./certs
  kiloraft cert create-node n1.example.org 10.0.0.1 --certs-dir ./n1 --ca-dir ./ca`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return usagef("HOST is missing")
			}
			return nil
		},
		RunE: func(_ *cobra.Command, args []string) error {
			return a.createCert("node", &r, func() (certs.Created, error) { return certs.CreateNode(r, input.Split(strings.Join(args, ","))) })
		},
	}
	a.addCertFlags(cmd, &r, certs.NodeValidity)
	a.addCADirFlag(cmd, &r)
	return cmd
}

func (a *app) certCreateClientCommand() *cobra.Command {
	var r certs.Request
	var admin bool
	cmd := &cobra.Command{
		Use:   "create-client NAME --certs-dir DIR",
		Short: "Create the certificate of a client",
		Long: "Create the certificate of a client: client.NAME.crt and client.NAME.key, and a copy of ca.crt if the CA is in another " +
			"folder. A client can read and write keys, and read the cluster's state. With --admin it can also change the cluster. " +
			"The certificate expires with the CA at the latest." + certFilesHelp,
		Example: `  kiloraft cert create-client alice --admin --certs-dir ./certs
  kiloraft cert create-client billing --valid-for 90d --certs-dir ./billing --ca-dir ./ca`,
		Args: argumentNames(1, "NAME"),
		RunE: func(_ *cobra.Command, args []string) error {
			return a.createCert("client", &r, func() (certs.Created, error) { return certs.CreateClient(r, input.Clean(args[0]), admin) })
		},
	}
	cmd.Flags().BoolVar(&admin, "admin", false, "give the client the role admin: it can change the cluster")
	a.addCertFlags(cmd, &r, certs.ClientValidity)
	a.addCADirFlag(cmd, &r)
	return cmd
}

func (a *app) addCertFlags(cmd *cobra.Command, r *certs.Request, validity time.Duration) {
	r.ValidFor = validity
	ignoreGlobalFlags(cmd, "endpoints", "client", "timeout")
	cmd.Flags().Var(a.pathFlag(&r.Dir), "certs-dir", "write the files to `DIR`; created if it does not exist")
	cmd.Flags().Var((*daysFlag)(&r.ValidFor), "valid-for", "the certificate expires after `DURATION`, e.g. 90d or 12h")
	cmd.Flags().BoolVar(&r.Overwrite, "overwrite", false, "replace existing files")
}

func (a *app) addCADirFlag(cmd *cobra.Command, r *certs.Request) {
	cmd.Flags().Var(a.pathFlag(&r.CADir), "ca-dir", "`DIR` with ca.crt and ca.key (default: that of --certs-dir)")
}

// createCert creates a certificate in --certs-dir and prints what it has created.
func (a *app) createCert(kind string, r *certs.Request, create func() (certs.Created, error)) error {
	if r.Dir == "" {
		return usagef("--certs-dir is missing: the folder for the certificates")
	}
	c, err := create()
	var invalid *shard.InvalidError
	if errors.As(err, &invalid) && (invalid.Field == "HOST" || invalid.Field == "NAME") {
		return usagef("%v", err)
	}
	if err != nil {
		return flagError(err)
	}
	record := certRecord{Kind: kind, Role: string(c.Role), Name: c.Name, Hosts: append([]string{}, c.Hosts...), Serial: c.Serial,
		ValidFrom: c.ValidFrom.UTC(), ValidUntil: c.ValidUntil.UTC(), Certificate: c.CertFile, Key: c.KeyFile}
	return a.print(record, func(w io.Writer) error { return writeCert(w, &record) })
}

func writeCert(w io.Writer, r *certRecord) error {
	var b strings.Builder
	switch r.Kind {
	case "ca":
		fmt.Fprintf(&b, "authority    %s\n", r.Name)
	case "node":
		fmt.Fprintf(&b, "node         %s\n", strings.Join(r.Hosts, ", "))
	default:
		fmt.Fprintf(&b, "client       %s (role %s)\n", r.Name, r.Role)
	}
	fmt.Fprintf(&b, "valid until  %s\ncertificate  %s\nkey          %s (secret)\n", r.ValidUntil.Format("2006-01-02 15:04 MST"), r.Certificate, r.Key)
	_, err := io.WriteString(w, b.String())
	return err
}
