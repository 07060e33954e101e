package standbys

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/bulkload"
	"github.com/kiloraft/kiloraft/internal/describe/backupstatus"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/internal/standby"
	"github.com/kiloraft/kiloraft/internal/standby/keeper"
	pb "github.com/kiloraft/kiloraft/internal/standby/standbypb"
	"github.com/kiloraft/kiloraft/shard"
)

// promote is one run of `standby promote`.
type promote struct {
	*cli.Context
	cancel, sourceStopped, acceptLoss, yes     bool
	dryRun, skipClientCheck, awaitConfirmation bool
	minRevision                                uint64

	typed chan string // the lines of the terminal; nil before the first question
}

func promoteCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "promote",
		Short: "Let the standby serve",
		Long: "With --from it stops the source's writes, copies the last ones, and lets the standby serve. Nothing is " +
			"lost. A Kiloraft becomes a standby in turn. For an etcd list all members, and stop them when the command " +
			"says so. At a terminal it then asks you to confirm that, because a restart looks like a stop. The same " +
			"command resumes an interrupted promotion, and Ctrl-C cancels it.\n\n" +
			"With --accept-loss it never calls the source. Writes after the standby's position are lost, revisions " +
			"jump, and all watchers must list again. Make sure that no client reaches the source any more.",
		Example: "  kiloraft standby promote --from 127.0.0.1:2379\n  kiloraft standby promote --accept-loss",
		Args:    cli.NoArguments,
	}
	p, from, f := &promote{Context: cc}, addSourceFlags(cc, cmd), cmd.Flags()
	f.BoolVar(&p.cancel, "cancel", false, "take an unfinished promotion back, and let the source serve again")
	f.BoolVar(&p.sourceStopped, "source-stopped", false, "finish a drained promotion: you have stopped the whole source")
	f.BoolVar(&p.acceptLoss, "accept-loss", false, "serve without the source, and without its last writes")
	f.BoolVar(&p.yes, "yes", false, "do not ask before --accept-loss, nor whether etcd is stopped")
	f.BoolVar(&p.dryRun, "dry-run", false, "make the checks of a planned promotion, and change nothing")
	f.BoolVar(&p.skipClientCheck, "skip-client-check", false,
		"promote although the standby refuses a client that connects as --from does")
	f.BoolVar(&p.awaitConfirmation, "await-confirmation", false,
		"serve only after a second command with --source-stopped has confirmed that etcd is stopped")
	f.Uint64Var(&p.minRevision, "min-revision", 0, "with --accept-loss, begin at this `REVISION` at least")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		switch {
		case (p.cancel && p.sourceStopped) || (p.acceptLoss && (p.cancel || p.sourceStopped)):
			return cli.Usagef("give only one of --cancel, --source-stopped and --accept-loss")
		case (p.dryRun || p.awaitConfirmation) && (p.cancel || p.sourceStopped || p.acceptLoss):
			return cli.Usagef("--dry-run and --await-confirmation are for a planned promotion; " +
				"they exclude --cancel, --source-stopped and --accept-loss")
		case p.acceptLoss:
			from = nil
		case p.minRevision != 0:
			return cli.Usagef("--min-revision is for --accept-loss; a planned promotion keeps the revisions")
		}
		return withStandby(cmd.Context(), cc, from, func(cfg standby.Config) error { return p.run(cmd.Context(), cfg) })
	}
	return cmd
}

func (p *promote) run(ctx context.Context, cfg standby.Config) (err error) {
	cfg.SkipClientCheck = p.skipClientCheck
	if p.awaitConfirmation {
		cfg.AwaitConfirmation = p.awaitSecondCommand
	} else if p.CanAsk() && !p.yes {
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
		cfg.Say("nothing was changed: this cluster was promoted before")
	case errors.Is(err, bulkload.ErrClock):
		return fmt.Errorf("%w; set the clock, or give a --min-revision above all that clients have seen", err)
	case err != nil:
		return err
	case p.dryRun:
		cfg.Say("no obstacle to a promotion was found; nothing was changed")
	case p.cancel:
		cfg.Say("the promotion is cancelled, and its fence is lifted")
	default:
		cfg.Say("The standby is promoted. Remove the source from the clients' endpoints, and start a backup of this cluster.")
	}
	return printStatus(context.WithoutCancel(ctx), p.Context, cfg.Standby)
}

func (p *promote) confirm(ctx context.Context, s *pb.Status) error {
	text := backupstatus.StandbySummary(keeper.Describe(s))
	p.PrintMessage("This cluster is %s. Later writes of the other cluster are lost, and nothing stops it.", text)
	if p.yes {
		return nil
	}
	if ok := p.CanAsk() && p.Confirmed(ctx, "promote", "if no client can reach the other cluster"); !ok {
		return errors.New("nothing was done: it was not confirmed; a script gives --yes")
	}
	return nil
}

func (p *promote) awaitSecondCommand(ctx context.Context) bool {
	p.PrintMessage("To confirm, run `kiloraft standby promote --source-stopped` with the same addresses.")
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
		p.PrintMessage(`Type "stopped" when all members are stopped, and nothing will start them again:`)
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
