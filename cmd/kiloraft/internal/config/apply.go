package config

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clusterconfig"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
)

func applyCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "apply FILE",
		Short: "Give the cluster the configuration in a file",
		Long: "Give the cluster the settings, roles, users, limits, pins and kept shard boundaries in a YAML file, or " +
			"on standard input if FILE is -. To see the format, run `kiloraft config export`.\n\n" +
			"Each entry in the file replaces the cluster's entry, so a role loses the permissions that the file does " +
			"not list for it. Entries that are missing from the file stay, unless you pass --prune. A new user needs " +
			"password_file, password_env or `no_password: true`. Existing passwords never change.\n\n" +
			"The whole file is checked before the first change. If the command is interrupted, run it again. It never " +
			"locks out root or the user who runs it.",
		Example: `  kiloraft config apply cluster.yaml
  kiloraft config apply cluster.yaml --prune --dry-run --exit-code`,
		Args: cli.ArgumentNames(1, "FILE"),
	}
	a := &apply{Context: cc, passwords: map[clusterconfig.PasswordSource]string{}}
	cmd.Flags().BoolVar(&a.prune, "prune", false, "also remove or reset the entries that are missing from the file")
	cmd.Flags().BoolVar(&a.yes, "yes", false, "do not ask for confirmation before --prune removes entries")
	cmd.Flags().BoolVar(&a.exitCode, "exit-code", false, "exit with 1 if the cluster differs from the file; implies --dry-run")
	dryRun := cli.AddDryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		a.path, a.dryRun = cc.Path(args[0]), *dryRun || a.exitCode
		err := a.readFile()
		if err == nil {
			err = cc.WaitOnCluster(a.run)(cmd, args)
		}
		if mistake, ok := errors.AsType[*clusterconfig.FileError](err); ok {
			return cli.Usagef("%s: %v", a.fileName(), mistake)
		}
		return err
	}
	return cmd
}

// apply is one run of `config apply`.
type apply struct {
	*cli.Context
	path                         string
	prune, yes, dryRun, exitCode bool

	file      *clusterconfig.File
	passwords map[clusterconfig.PasswordSource]string // a pipe can be read only once
}

// applyRecord is the JSON output of `config apply`.
type applyRecord struct {
	Changes []clusterconfig.Change `json:"changes"`
	DryRun  bool                   `json:"dry_run"`
}

func (a *apply) fileName() string {
	if a.path == "-" {
		return "standard input"
	}
	return a.path
}

func (a *apply) readFile() (err error) {
	content := a.Stdin
	if a.path != "-" {
		f, err := os.Open(a.path)
		if err != nil {
			return cli.Usagef("%v", err)
		}
		defer f.Close()
		content = f
	}
	a.file, err = clusterconfig.Read(content)
	return err
}

func (a *apply) run(ctx context.Context, c *connection.Conn, _ []string) error {
	r := remote{a.Context, c}
	plan, err := a.plan(ctx, r)
	if err != nil {
		return err
	}
	changes := plan.Changes()
	if err := r.checkTakes(ctx, changes); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if err := plan.Check(ctx, r.call); err != nil {
		return fmt.Errorf("nothing was changed: %s: %w", a.fileName(), err)
	}
	for _, warning := range plan.Warnings {
		a.PrintMessage("kiloraft: warning: %s", warning)
	}
	if !a.dryRun {
		if err := a.confirm(ctx, r, plan); err != nil {
			return err
		}
		if err := a.execute(ctx, r, plan, len(changes)); err != nil {
			return err
		}
	}
	if err := a.PrintText(applyRecord{changes, a.dryRun}, changesText(changes)+a.summary(len(changes))); err != nil {
		return err
	}
	if a.exitCode && len(changes) > 0 {
		return &cli.ExitError{Code: cli.ExitFailed}
	}
	return nil
}

func (a *apply) plan(ctx context.Context, r remote) (*clusterconfig.Plan, error) {
	caller, err := a.Caller()
	if err != nil {
		return nil, err
	}
	state, err := r.readState(ctx)
	if err != nil {
		return nil, err
	}
	return clusterconfig.NewPlan(state, a.file, clusterconfig.Options{Prune: a.prune, Caller: caller, Password: a.password})
}

// password reads a new user's password. A relative path begins in the directory of the file that names it.
func (a *apply) password(source clusterconfig.PasswordSource) (password string, err error) {
	if password, known := a.passwords[source]; known {
		return password, nil
	}
	if source.Variable != "" {
		text, set := a.LookupEnv(source.Variable)
		if !set {
			return "", fmt.Errorf("the variable %q is not set", source.Variable)
		}
		password, err = cli.CheckPassword(text)
	} else {
		path := source.File
		if strings.HasPrefix(path, "~/") {
			path = a.Path(path)
		}
		if !filepath.IsAbs(path) {
			path = filepath.Dir(a.path) + string(filepath.Separator) + path // Join would make ./- standard input
		}
		password, err = a.ReadPassword(path)
	}
	if err == nil {
		a.passwords[source] = password
	}
	return password, err
}

// confirm asks before --prune removes anything. The answer may take long, so the difference is then read again.
func (a *apply) confirm(ctx context.Context, r remote, plan *clusterconfig.Plan) error {
	removals := plan.Removals()
	if removals == 0 || a.yes {
		return nil
	}
	fmt.Fprint(a.Stderr, changesText(plan.Changes()))
	question := "to make these changes, including " + words.Plural(removals, "removal")
	if ok := a.CanAsk() && a.Confirmed(ctx, "prune", question); !ok {
		return errors.New("nothing was done: it was not confirmed; in a script, pass --yes")
	}
	again, err := a.plan(ctx, r)
	if err == nil && !slices.Equal(again.Changes(), plan.Changes()) {
		return errors.New("nothing was done: the cluster has changed since the question; run the command again")
	}
	return err
}

func (a *apply) execute(ctx context.Context, r remote, plan *clusterconfig.Plan, total int) error {
	const phase = "applying the configuration"
	meter := a.StartMeter(phase)
	defer meter.Stop()
	done, err := plan.Run(ctx, r.call, func(done int) {
		meter.Show(output.ProgressUpdate{Text: phase, Done: uint64(done), Total: uint64(total), Unit: "changes"})
	})
	if err != nil {
		return fmt.Errorf("%w; stopped after %s of %s, run the command again to finish",
			err, words.Count(done), words.Plural(total, "change"))
	}
	return nil
}

func changesText(changes []clusterconfig.Change) string {
	var b strings.Builder
	for _, c := range changes {
		b.WriteString(c.String() + "\n")
	}
	return b.String()
}

func (a *apply) summary(changes int) string {
	switch {
	case changes == 0:
		return "nothing to do: the cluster matches the file\n"
	case a.dryRun:
		return "dry run: would make " + words.Plural(changes, "change") + "\n"
	}
	return "made " + words.Plural(changes, "change") + "\n"
}
