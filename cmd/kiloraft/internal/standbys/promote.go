package standbys

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/describe/backupstatus"
	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/standby"
)

// promote is one run of `standby promote`.
type promote struct {
	*cli.Context
	cancel, sourceStopped, acceptLoss, yes     bool
	dryRun, skipClientCheck, awaitConfirmation bool
	acceptUserChanges                          bool
	minRevision                                uint64

	typed chan string // the lines of the terminal; nil before the first question
}

func promoteCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "promote",
		Short: "Promote the standby so that it serves clients",
		Long: "Promote the standby so that it serves clients.\n\n" +
			"For a planned promotion, which loses no data, pass --from. The command blocks writes on the source, " +
			"copies the remaining changes, and promotes the standby. A Kiloraft source then becomes a standby " +
			"itself. For an etcd source, list all members in --from and stop them when prompted. Because the " +
			"command cannot tell a restart from a shutdown, on a terminal it asks you to confirm that the members " +
			"are stopped, and a script must pass --await-confirmation or --yes. To resume an interrupted promotion, " +
			"run the same command again. To cancel the promotion, press Ctrl-C.\n\n" +
			"To fail over without contacting the source, pass --accept-loss. Writes after the standby's " +
			"replication position are lost, revisions jump ahead, and all watchers must list their keys again. " +
			"Make sure that no client can still reach the source.",
		Example: "  kiloraft standby promote --from 127.0.0.1:2379\n  kiloraft standby promote --accept-loss",
		Args:    cli.NoArguments,
	}
	p, from, f := &promote{Context: cc}, addSourceFlags(cc, cmd), cmd.Flags()
	f.BoolVar(&p.cancel, "cancel", false, "cancel an unfinished promotion and return the source to service")
	f.BoolVar(&p.sourceStopped, "source-stopped", false,
		"confirm that the entire source cluster is stopped, and complete a promotion that has already copied the "+
			"last writes")
	f.BoolVar(&p.acceptLoss, "accept-loss", false,
		"promote without contacting the source, losing any writes that have not been replicated")
	f.BoolVar(&p.yes, "yes", false,
		"skip the prompt that confirms --accept-loss, and assume that etcd is stopped once it refuses connections")
	f.BoolVar(&p.acceptUserChanges, "accept-user-changes", false,
		"copy changes to users and roles that anybody could have made while etcd 3.4 or 3.5 was fenced")
	f.BoolVar(&p.dryRun, "dry-run", false, "run the checks for a planned promotion without making changes")
	cli.GiveVariables(cmd, "dry-run")
	f.BoolVar(&p.skipClientCheck, "skip-client-check", false,
		"promote even if the standby rejects clients that use the --from-* credentials")
	f.BoolVar(&p.awaitConfirmation, "await-confirmation", false,
		"do not promote until you confirm that etcd is stopped by running a second command with --source-stopped")
	f.Uint64Var(&p.minRevision, "min-revision", 0, "with --accept-loss, start new revisions at or above `REVISION`")
	skipPins := addSkipPinsFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		switch {
		case (p.cancel && p.sourceStopped) || (p.acceptLoss && (p.cancel || p.sourceStopped)):
			return cli.Usagef("pass only one of --cancel, --source-stopped and --accept-loss")
		case (p.dryRun || p.awaitConfirmation) && (p.cancel || p.sourceStopped || p.acceptLoss):
			return cli.Usagef("--dry-run and --await-confirmation apply only to a planned promotion, " +
				"and cannot be combined with --cancel, --source-stopped and --accept-loss")
		case p.acceptUserChanges && (p.sourceStopped || p.acceptLoss):
			return cli.Usagef("--accept-user-changes reads the source, " +
				"and cannot be combined with --source-stopped and --accept-loss")
		case p.acceptLoss:
			from = nil
		case p.minRevision != 0:
			return cli.Usagef("--min-revision requires --accept-loss; a planned promotion preserves revisions")
		}
		return withStandby(cmd.Context(), cc, from, func(cfg standby.Config) error {
			cfg.SkipPins = *skipPins
			return p.run(cmd.Context(), cfg)
		})
	}
	return cmd
}

func (p *promote) run(ctx context.Context, cfg standby.Config) (err error) {
	cfg.SkipClientCheck, cfg.AcceptUserChanges = p.skipClientCheck, p.acceptUserChanges
	switch {
	case p.awaitConfirmation:
		cfg.AwaitConfirmation = p.awaitSecondCommand
	case p.yes:
		cfg.AssumeStopped = true
	case p.CanAsk():
		cfg.AwaitConfirmation = p.askWhetherStopped
	}
	switch {
	case p.dryRun:
		err = standby.CheckPromotion(ctx, cfg)
	case p.cancel:
		err = standby.Cancel(ctx, cfg)
	case p.sourceStopped:
		err = standby.PromoteStopped(ctx, cfg)
	case p.acceptLoss:
		confirm := func(s *pb.Status) error { return p.confirm(ctx, s) }
		err = standby.AcceptLoss(ctx, cfg, shard.Revision(p.minRevision), confirm)
	default:
		err = standby.Promote(ctx, cfg)
	}
	switch {
	case errors.Is(err, standby.ErrPromoted) && !p.cancel:
		cfg.Say("nothing was changed: this cluster has already been promoted")
	case errors.Is(err, bulkload.ErrClock):
		return fmt.Errorf("%w; correct the clock, or pass a --min-revision above any that clients have seen", err)
	case errors.Is(err, shard.ErrConflict): // no transaction is involved
		return errors.New(strings.Replace(err.Error(), shard.ErrConflict.Error(),
			"another command changed the standby at the same time", 1))
	case err != nil:
		return err
	case p.dryRun:
		cfg.Say("the preflight checks passed; nothing was changed")
	case p.cancel:
		cfg.Say("cancelled the promotion and lifted the fence on the source")
	default:
		cfg.Say("The standby is promoted. Remove the source from the clients' endpoints, and start a backup of this cluster.")
	}
	return printStatus(context.WithoutCancel(ctx), p.Context, cfg.Standby)
}

func (p *promote) confirm(ctx context.Context, s *pb.Status) error {
	status, other := standbykeeper.Describe(s), "the source"
	if s.Record.Fence != nil && s.Record.Attempt == 0 { // this cluster was the source of a promotion
		other = "the other cluster"
	}
	p.PrintMessage("Current state: %s", backupstatus.StandbySummary(status))
	p.PrintMessage("Writes to %s after revision %d will be lost.", other, status.Position)
	p.PrintMessage("This command does NOT fence %s, which may still accept writes.", other)
	if p.yes {
		return nil
	}
	if ok := p.CanAsk() && p.Confirmed(ctx, "promote", "to confirm that no client can reach "+other); !ok {
		return errors.New("nothing was done: it was not confirmed; in a script, pass --yes")
	}
	return nil
}

func (p *promote) awaitSecondCommand(ctx context.Context) bool {
	p.PrintMessage("To confirm that etcd is stopped, " +
		"run `kiloraft standby promote --source-stopped` with the same addresses.")
	<-ctx.Done()
	return false
}

// askWhetherStopped may be called again after ctx has ended, so one reader serves all its questions.
func (p *promote) askWhetherStopped(ctx context.Context) bool {
	if p.typed == nil {
		p.typed = make(chan string)
		go func() { // a terminal cannot be read with a context
			defer close(p.typed)
			for lines := bufio.NewScanner(p.Stdin); lines.Scan(); {
				p.typed <- input.Clean(lines.Text())
			}
		}()
	}
	for {
		p.PrintMessage(`Type "stopped" to confirm that all etcd members are stopped and will not be restarted:`)
		select {
		case line, ok := <-p.typed:
			if !ok {
				return p.awaitSecondCommand(ctx)
			}
			if strings.EqualFold(line, "stopped") {
				return true
			}
		case <-ctx.Done():
			return false
		}
	}
}
