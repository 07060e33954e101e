package process

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/network/certs"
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
const certFilesHelp = "\n\n" +
	"The command fails if a file already exists, unless you pass --overwrite. Key files are readable only by their " +
	"owner."

func certCreateCACommand(cc *cli.Context) *cobra.Command {
	var r certs.Request
	cmd := &cobra.Command{
		Use:   "create-ca --certs-dir DIR",
		Short: "Create a certificate authority (CA)",
		Long: "Create a certificate authority (CA) for signing node and client certificates. The command writes " +
			"ca.crt and ca.key. Anyone with access to ca.key can issue certificates for any role, so do not store " +
			"it on the nodes, which need only ca.crt." + certFilesHelp,
		Example: `  kiloraft cert create-ca --certs-dir ./certs
  kiloraft cert create-ca --certs-dir ./ca --valid-for 1825d`,
		Args: cli.NoArguments,
		RunE: func(*cobra.Command, []string) error {
			return createCert(cc, "ca", &r, func() (certs.Created, error) { return certs.CreateCA(r) })
		},
	}
	addCertFlags(cc, cmd, &r, certs.CAValidity)
	return cmd
}

func certCreateNodeCommand(cc *cli.Context) *cobra.Command {
	var r certs.Request
	cmd := &cobra.Command{
		Use:   "create-node HOST... --certs-dir DIR",
		Short: "Create a node certificate",
		Long: "Create a node certificate. The command writes node.crt and node.key, and copies ca.crt if the CA is " +
			"in a different directory. List every hostname and IP address that clients and other nodes use to " +
			"reach the node, as they appear in --advertise, --join, --endpoints and --http. The certificate " +
			"expires no later than the CA." + certFilesHelp,
		Example: `  kiloraft cert create-node localhost 127.0.0.1 --certs-dir ./certs
  kiloraft cert create-node n1.example.org 10.0.0.1 --certs-dir ./n1 --ca-dir ./ca`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cli.Usagef("HOST is missing")
			}
			return nil
		},
		RunE: func(_ *cobra.Command, args []string) error {
			return createCert(cc, "node", &r, func() (certs.Created, error) { return certs.CreateNode(r, input.Split(strings.Join(args, ","))) })
		},
	}
	addCertFlags(cc, cmd, &r, certs.NodeValidity)
	addCADirFlag(cc, cmd, &r)
	return cmd
}

func certCreateClientCommand(cc *cli.Context) *cobra.Command {
	var r certs.Request
	var admin bool
	cmd := &cobra.Command{
		Use:   "create-client NAME --certs-dir DIR",
		Short: "Create a client certificate",
		Long: "Create a client certificate. The command writes client.NAME.crt and client.NAME.key, and copies " +
			"ca.crt if the CA is in a different directory. The client can read and write keys and view the cluster " +
			"state. With --admin, it can also administer the cluster. The certificate expires no later than the CA." +
			certFilesHelp,
		Example: `  kiloraft cert create-client alice --admin --certs-dir ./certs
  kiloraft cert create-client billing --valid-for 90d --certs-dir ./billing --ca-dir ./ca`,
		Args: cli.ArgumentNames(1, "NAME"),
		RunE: func(_ *cobra.Command, args []string) error {
			return createCert(cc, "client", &r, func() (certs.Created, error) { return certs.CreateClient(r, input.Clean(args[0]), admin) })
		},
	}
	cmd.Flags().BoolVar(&admin, "admin", false,
		"grant the admin role, which allows the client to administer the cluster")
	addCertFlags(cc, cmd, &r, certs.ClientValidity)
	addCADirFlag(cc, cmd, &r)
	return cmd
}

func addCertFlags(cc *cli.Context, cmd *cobra.Command, r *certs.Request, validity time.Duration) {
	r.ValidFor = validity
	cli.IgnoreGlobalFlags(cmd, "endpoints", "client", "user", "timeout")
	cmd.Flags().Var(cc.PathFlag(&r.Dir), "certs-dir", "write the files to `DIR`, which is created if it does not exist")
	cmd.Flags().Var((*cli.DaysFlag)(&r.ValidFor), "valid-for",
		"make the certificate valid for `DURATION`, such as 90d or 12h")
	cmd.Flags().BoolVar(&r.Overwrite, "overwrite", false, "overwrite existing files")
}

func addCADirFlag(cc *cli.Context, cmd *cobra.Command, r *certs.Request) {
	cmd.Flags().Var(cc.PathFlag(&r.CADir), "ca-dir",
		"`DIR` containing ca.crt and ca.key (default: same as --certs-dir)")
}

// createCert creates a certificate in --certs-dir and prints what it has created.
func createCert(cc *cli.Context, kind string, r *certs.Request, create func() (certs.Created, error)) error {
	if r.Dir == "" {
		return cli.Usagef("--certs-dir is missing; set it to the directory for the certificates")
	}
	c, err := create()
	if err != nil {
		return cli.FlagError(err)
	}
	record := certRecord{Kind: kind, Role: string(c.Role), Name: c.Name, Hosts: append([]string{}, c.Hosts...), Serial: c.Serial,
		ValidFrom: c.ValidFrom.UTC(), ValidUntil: c.ValidUntil.UTC(), Certificate: c.CertFile, Key: c.KeyFile}
	return cc.PrintText(record, record.text())
}

func (r *certRecord) text() string {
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
	return b.String()
}
