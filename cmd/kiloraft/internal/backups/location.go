package backups

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/input"
)

// locationFlags say where a backup is, and how to open it.
type locationFlags struct {
	cc      *cli.Context
	cmd     *cobra.Command
	flag    string // "to" or "from"
	url     string // as typed
	keyFile string
	s3      location.Options

	opened location.Location // nil before open
}

// addLocationFlags adds --to or --from, and --key-file. addS3Flags adds the rest, so that they come last in the help.
func addLocationFlags(cc *cli.Context, cmd *cobra.Command, flag string) *locationFlags {
	cmd.Flags().SortFlags = false
	l := &locationFlags{cc: cc, cmd: cmd, flag: flag, s3: location.Options{Getenv: cc.Variable}}
	cmd.Flags().StringVar(&l.url, flag, "", "`URL` of the backup location: a directory or s3://BUCKET/PREFIX")
	// It has no variable: KILORAFT_KEY_FILE is the TLS key of `start`.
	cmd.Flags().Var(cc.PathFlag(&l.keyFile), "key-file",
		"`FILE` containing the backup encryption key (generate one with: openssl rand -hex 32)")
	return l
}

func (l *locationFlags) addS3Flags() {
	f := l.cmd.Flags()
	f.Var(cli.WordFlag(&l.s3.Endpoint), "s3-endpoint",
		"`URL` of an S3-compatible server to use instead of Amazon S3 (default: AWS_ENDPOINT_URL)")
	f.Var(cli.WordFlag(&l.s3.Region), "s3-region",
		"`NAME` of the bucket's region (default: AWS_REGION, or the region that the server reports)")
	f.Var(l.cc.PathFlag(&l.s3.CredentialsFile), "s3-credentials-file",
		"credentials `FILE` in the format of ~/.aws/credentials, used instead of AWS_ACCESS_KEY_ID and "+
			"AWS_SECRET_ACCESS_KEY")
	f.BoolVar(&l.s3.InstanceRole, "s3-instance-role", false,
		"fetch credentials from the instance or container metadata service")
	f.Var(l.cc.PathFlag(&l.s3.CAFile), "s3-ca-file",
		"verify the S3 server's certificate using this CA `FILE` (default: AWS_CA_BUNDLE)")
	f.Var(cli.WordFlag(&l.s3.Encryption), "s3-sse", "server-side encryption `METHOD` to request: AES256 or aws:kms")
	f.Var(cli.WordFlag(&l.s3.KMSKeyID), "s3-sse-kms-key-id", "`ID` or ARN of the KMS key to use with --s3-sse aws:kms")
	names := []string{"s3-endpoint", "s3-region", "s3-credentials-file", "s3-instance-role", "s3-ca-file",
		"s3-sse", "s3-sse-kms-key-id"}
	cli.GroupFlags(l.cmd, "S3", names...)
	cli.GiveVariables(l.cmd, names...)
}

// open returns the location, and the key or nil.
func (l *locationFlags) open(ctx context.Context) (_ location.Location, key *repository.Key, err error) {
	if input.Clean(l.url) == "" {
		return nil, nil, cli.Usagef("--%s is missing: set it to the backup directory or s3://BUCKET/PREFIX", l.flag)
	}
	if l.keyFile == "" && l.cmd.Flags().Changed("key-file") { // else the backup would not be encrypted
		return nil, nil, cli.Usagef("--key-file is empty; is a variable not set?")
	}
	if l.keyFile != "" {
		if key, err = repository.ReadKeyFile(l.keyFile); err != nil {
			return nil, nil, err
		}
	}
	if l.opened, err = location.Open(ctx, l.url, l.s3); err != nil {
		return nil, nil, fmt.Errorf("--%s: %w", l.flag, err)
	}
	return l.opened, key, nil
}

func (l *locationFlags) openRepository(ctx context.Context) (*repository.Repository, error) {
	opened, key, err := l.open(ctx)
	if err != nil {
		return nil, err
	}
	return repository.Open(ctx, opened, key)
}

// reading returns a command that reads the opened location. It works from any folder, and has no secret.
func (l *locationFlags) reading(command ...string) cli.CommandLine {
	line, url := cli.CommandLine(command), l.opened.String()
	if !strings.HasPrefix(url, "s3://") {
		return line.With("from", url).With("key-file", absolute(l.keyFile))
	}
	line = line.With("from", input.Clean(l.url)) // it may have options
	return line.With("key-file", absolute(l.keyFile)).With("s3-endpoint", l.s3.Endpoint).With("s3-region", l.s3.Region).
		With("s3-credentials-file", absolute(l.s3.CredentialsFile)).WithSwitch("s3-instance-role", l.s3.InstanceRole).
		With("s3-ca-file", absolute(l.s3.CAFile))
}

// absolute keeps an empty path empty.
func absolute(path string) string {
	if full, err := filepath.Abs(path); err == nil && path != "" {
		return full
	}
	return path
}
