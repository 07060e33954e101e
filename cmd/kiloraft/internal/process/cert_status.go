package process

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// fingerprintDigits is how much of a CA's fingerprint the tables show.
const fingerprintDigits = 8

func certStatusCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show the certificates that are in use, and those that are revoked",
		Long: "Show each node's certificates, the CAs that it trusts, the certificates of its connected clients, and " +
			"the revoked certificates. Use it to check each step when you replace a CA. A CA is identified by the " +
			"beginning of its SHA-256 fingerprint. A client appears with the certificate that it had when it " +
			"connected, even if it has loaded another one since.",
		Example: `  kiloraft cert status
  kiloraft cert status -o json`,
		Args: cli.NoArguments,
		RunE: cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
			response, err := c.Certificates(ctx)
			if err != nil {
				return err
			}
			r := newCertStatus(response)
			for _, warning := range r.warnings() {
				cc.PrintMessage("kiloraft: warning: %s", warning)
			}
			return cc.Print(r, r.write)
		}),
	}
}

func (r *certStatus) warnings() (warnings []string) {
	var unreachable, behind []uint64
	omitted := uint32(0)
	for _, n := range r.Nodes {
		if !n.Live {
			unreachable = append(unreachable, n.ID)
		} else if n.Behind {
			behind = append(behind, n.ID)
		}
		for _, p := range n.Ports {
			omitted += p.OmittedConnections
		}
	}
	if len(unreachable) > 0 {
		warnings = append(warnings, "cannot reach "+words.IDs("node", unreachable)+", so the lists are incomplete")
	}
	if len(behind) > 0 {
		warnings = append(warnings, "the list of revoked certificates may be outdated on "+words.IDs("node", behind))
	}
	if !r.Confirmed {
		warnings = append(warnings, "the meta shard did not respond, so the list of revoked certificates may be outdated")
	}
	if omitted > 0 {
		warnings = append(warnings, fmt.Sprintf("the newest client certificates are not listed, with %s; the CAs' "+
			"totals include them", words.Plural(omitted, "connection")))
	}
	return warnings
}

// write writes the tables that have rows.
func (r *certStatus) write(w io.Writer) error {
	tables := []struct {
		headings string
		rows     [][]string
	}{
		{"NODE,PORT,CERTIFICATE,SERIAL,EXPIRES,SIGNED BY,TRUSTS", r.nodeRows()},
		{"CA,NAME,PORT,EXPIRES,TRUSTED BY,SIGNS NODES,CLIENT CONNECTIONS", r.authorityRows()},
		{"CLIENT,ROLE,PORT,SERIAL,EXPIRES,SIGNED BY,CONNECTIONS,NODES,FROM", r.clientRows()},
		{"REVOKED,SERIAL,SINCE,COVERS", r.revokedRows()},
	}
	separator := ""
	for _, t := range tables {
		if len(t.rows) == 0 {
			continue
		}
		if _, err := io.WriteString(w, separator); err != nil {
			return err
		}
		if err := output.WriteTable(w, strings.Split(t.headings, ","), t.rows); err != nil {
			return err
		}
		separator = "\n"
	}
	return nil
}

func (r *certStatus) nodeRows() (rows [][]string) {
	for _, n := range r.Nodes {
		if len(n.Ports) == 0 {
			state := map[bool]string{true: "none (no TLS)", false: "unknown (unreachable)"}[n.Live]
			rows = append(rows, []string{output.Decimal(n.ID), "-", state, "-", "-", "-", "-"})
		}
		for _, p := range n.Ports {
			trusts := cell(strings.Join(output.ConvertAll(p.Trusts, shortFingerprint), ","))
			for _, c := range p.Certificates {
				rows = append(rows, []string{output.Decimal(n.ID), p.Port, cell(c.Name), c.Serial, day(c.ValidUntil),
					shortFingerprint(c.CA), trusts})
			}
		}
	}
	return rows
}

func (r *certStatus) authorityRows() [][]string {
	ofNodes := func(ids []uint64) string { return fmt.Sprintf("%d of %d", len(ids), len(r.Nodes)) }
	return output.ConvertAll(r.Authorities, func(a *authorityRecord) []string {
		return []string{shortFingerprint(a.Fingerprint), cell(a.Name), a.Port, day(a.ValidUntil), ofNodes(a.TrustedBy),
			ofNodes(a.SignsNodes), fmt.Sprint(a.ClientConnections)}
	})
}

// clientRows has one row for each certificate and port, however many nodes it is connected to.
func (r *certStatus) clientRows() (rows [][]string) {
	type key struct {
		certificateRecord
		port string
	}
	type total struct {
		key
		connections uint32
		nodes       int
		address     string
	}
	var totals []total
	positions := map[key]int{}
	for _, n := range r.Nodes {
		for _, p := range n.Ports {
			for _, c := range p.Clients {
				k := key{c.certificateRecord, p.Port}
				if _, known := positions[k]; !known {
					positions[k], totals = len(totals), append(totals, total{key: k, address: c.Address})
				}
				totals[positions[k]].connections += c.Connections
				totals[positions[k]].nodes++
			}
		}
	}
	slices.SortStableFunc(totals, func(a, b total) int { return strings.Compare(a.Name, b.Name) })
	return output.ConvertAll(totals, func(t total) []string {
		return []string{cell(t.Name), cell(t.Role), t.port, t.Serial, day(t.ValidUntil), shortFingerprint(t.CA),
			fmt.Sprint(t.connections), fmt.Sprint(t.nodes), cell(t.address)}
	})
}

func (r *certStatus) revokedRows() [][]string {
	return output.ConvertAll(r.Revoked, func(e revokedRecord) []string {
		covers := "this certificate"
		switch {
		case e.Serial == "":
			covers = "all certificates issued until then"
		case e.Exempt:
			covers = "nothing: accepted despite its name"
		}
		return []string{cell(e.Name), cell(e.Serial), e.Since.Format("2006-01-02 15:04:05 MST"), covers}
	})
}

// cell returns a text of a certificate for a table. Its owner may have put control characters into it.
func cell(text string) string {
	if text == "" {
		return "-"
	}
	return shard.FormatUserKey([]byte(text))
}

func shortFingerprint(digits string) string {
	return cell(digits[:min(len(digits), fingerprintDigits)])
}

func day(t time.Time) string { return t.Format(time.DateOnly) }
