package process

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/access/revocation"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/network/certs"
)

// revokeRecord is the result of `cert revoke` as JSON.
type revokeRecord struct {
	Name         string   `json:"name"`   // empty with --serial
	Serial       string   `json:"serial"` // empty with --name
	Undo         bool     `json:"undo"`
	DryRun       bool     `json:"dry_run"`
	Changed      bool     `json:"changed"`
	Connections  uint32   `json:"connections"`   // that were open with a certificate that is revoked now
	PendingNodes []uint64 `json:"pending_nodes"` // have not confirmed the change
}

func certRevokeCommand(cc *cli.Context) *cobra.Command {
	var r revokeRecord
	cmd := &cobra.Command{
		Use:   "revoke {FILE | --name NAME | --serial SERIAL}",
		Short: "Revoke certificates on all nodes, or undo that",
		Long: "Revoke the certificate of a client, an admin or a removed node. Every node closes its connections and " +
			"rejects new ones, on all ports. A node that is unreachable does so when it returns. A name covers all " +
			"certificates with that common name that have been issued so far, but not later ones. You cannot revoke " +
			"the certificate that you are using, or that of a live node.\n\n" +
			"Pass --undo to accept the certificates again. With a FILE, it also accepts that one certificate while " +
			"its name stays revoked.",
		Example: `  kiloraft cert revoke --name bob
  kiloraft cert revoke certs/bob/client.bob.crt --undo`,
		Args: cli.ArgumentNames(0, "FILE"),
	}
	cmd.Flags().Var(cli.WordFlag(&r.Name), "name", "revoke all certificates issued so far with the common name `NAME`")
	cmd.Flags().Var(cli.WordFlag(&r.Serial), "serial",
		"revoke the certificate with the serial number `SERIAL`, in hexadecimal digits")
	cmd.Flags().BoolVar(&r.Undo, "undo", false, "accept the certificates again")
	dryRun := cli.AddDryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		r.DryRun = *dryRun
		request, err := r.request(cc, args)
		if err != nil {
			return err
		}
		c, err := cc.Dial()
		if err != nil {
			return err
		}
		defer c.Close()
		response, err := c.RevokeCertificate(cmd.Context(), request)
		if err != nil {
			return err
		}
		if len(request.Name) > certs.NameBytesMax && response.Connections == 0 && !r.Undo {
			cc.PrintMessage("kiloraft: warning: `kiloraft cert` cuts names to %d bytes; if it has issued the certificate, "+
				"pass --name %+q", certs.NameBytesMax, request.Name[:certs.NameBytesMax])
		}
		r.Changed, r.Connections = response.Changed, response.Connections
		if r.PendingNodes = append([]uint64{}, response.PendingNodes...); len(r.PendingNodes) > 0 {
			cc.PrintMessage("kiloraft: warning: %s did not confirm the change; a node that is unreachable applies it "+
				"as soon as it reaches the cluster again", words.IDs("node", r.PendingNodes))
		}
		return cc.PrintLine(r, "%s", r.text())
	}
	return cmd
}

// request checks the command line, and completes the record with what it names.
func (r *revokeRecord) request(cc *cli.Context, files []string) (_ *pb.RevokeCertificateRequest, err error) {
	q := &pb.RevokeCertificateRequest{Name: r.Name, Undo: r.Undo, DryRun: r.DryRun}
	switch {
	case len(files)+min(len(r.Name), 1)+min(len(r.Serial), 1) != 1, slices.Contains(files, ""):
		return nil, cli.Usagef("pass exactly one of a certificate's FILE, --name and --serial")
	case r.Name != "":
		if err := (revocation.Entry{Name: r.Name}).Check(); err != nil {
			return nil, cli.Usagef("--name is invalid: %v", err)
		}
	case r.Serial != "":
		if r.Serial, err = revocation.ParseSerial(r.Serial); err != nil {
			return nil, cli.Usagef("--serial %v", err)
		}
		q.Serial = r.Serial
	default:
		leaf, err := certs.ReadLeaf(cc.Path(input.Clean(files[0])))
		if err != nil {
			return nil, err
		}
		c := revocation.Of(leaf)
		r.Name, r.Serial, q.Certificate = c.Name, c.Serial, leaf.Raw
	}
	return q, nil
}

func (r *revokeRecord) text() string {
	what := fmt.Sprintf("the certificate of %q with the serial number %s", r.Name, r.Serial)
	switch {
	case r.Serial == "":
		what = fmt.Sprintf("all certificates of %q issued so far", r.Name)
	case r.Name == "":
		what = "the certificate with the serial number " + r.Serial
	}
	connections := words.Plural(r.Connections, "client connection")
	switch {
	case r.Undo && !r.Changed:
		return "nothing to undo: the list has no entry for " + what + "; see `kiloraft cert status`"
	case r.Undo && r.DryRun:
		return "would undo the revocation of " + what
	case r.Undo:
		return "undid the revocation of " + what + "; `kiloraft cert status` lists the remaining entries"
	case !r.Changed:
		return what + " is already revoked"
	case r.DryRun:
		return "would revoke " + what + ", and close " + connections
	}
	return "revoked " + what + "; closed " + connections
}
