package cli

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/savedcontext"
	"github.com/kiloraft/kiloraft/shard"
)

const contextFlag = "context"

// SavedContexts returns the user's contexts.
func (cc *Context) SavedContexts() (savedcontext.Store, error) { return savedcontext.Find(cc.Variable) }

// setFlagsFromContext fills in the connection flags from --context. The command line takes precedence. So do
// variables, if a variable has selected the context: a script that sets KILORAFT_ENDPOINTS must not be sent elsewhere by
// the shell that runs it. The cluster's ID is checked in any case.
func (cc *Context) setFlagsFromContext(cmd *cobra.Command) error {
	typed := cmd.Flags().Changed(contextFlag) && !slices.Contains(cc.flagsFromEnv, contextFlag)
	if reason := cmd.Annotations[noContextAnnotation]; typed && reason != "" {
		cc.PrintMessage("kiloraft: warning: --context does not apply to this command: %s", reason)
	}
	if !cmd.Flags().Changed(contextFlag) || !connects(cmd) {
		return nil
	}
	saved, err := cc.loadContext(cc.Global.context)
	if err != nil {
		return Usagef("--context: %v", err)
	}
	id, _ := shard.ParseClusterID(saved.Cluster) // Load has checked it
	cc.expected = &connection.ExpectedCluster{ID: id, Context: saved.Name}
	global := cmd.Root().PersistentFlags() // a command may have its own flag of the same name
	isOpen := func(flag string) bool {
		if slices.Contains(cc.flagsFromEnv, contextFlag) && cc.Variable(EnvName(flag)) != "" {
			return false
		}
		return !global.Changed(flag) || slices.Contains(cc.flagsFromEnv, flag)
	}
	take := func(flag string) {
		global.Lookup(flag).Changed = true
		cc.flagsFromEnv = slices.DeleteFunc(cc.flagsFromEnv, func(name string) bool { return name == flag })
	}
	if isOpen("endpoints") {
		cc.Global.Endpoints, cc.Global.EndpointsSaved = saved.Endpoints, true
		take("endpoints")
	}
	// A client's name belongs to its directory, and a password to its user.
	if isOpen("certs-dir") {
		cc.Global.CertsDir = saved.CertsDir
		take("certs-dir")
		if isOpen("client") {
			cc.Global.client = saved.Client
			take("client")
		}
	}
	if isOpen("user") && saved.User != "" {
		cc.user.text = saved.User
		take("user")
		if isOpen("password") && isOpen("password-file") && saved.PasswordFile != "" {
			cc.user.passwordFile = saved.PasswordFile
			take("password-file")
		}
	}
	return nil
}

func (cc *Context) loadContext(text string) (savedcontext.Context, error) {
	name, err := savedcontext.ParseName(text)
	store, storeErr := cc.SavedContexts()
	if err := errors.Join(err, storeErr); err != nil {
		return savedcontext.Context{}, err
	}
	return store.Load(name)
}

// connects reports whether a command uses --endpoints. The others work even if KILORAFT_CONTEXT names no context, and
// `start` must not take a client's --certs-dir. A command connects unless it declares otherwise, even if it has
// subcommands, as `bench` does.
func connects(cmd *cobra.Command) bool {
	ignored := strings.Fields(cmd.Annotations[ignoredAnnotation])
	return !slices.Contains(ignored, contextFlag) && !onlyHelps(cmd)
}

// onlyHelps reports whether a command is a group, or one of cobra's commands for help and completion.
func onlyHelps(cmd *cobra.Command) bool {
	isCobras := cmd.Name() == "help" || cmd.Name() == cobra.ShellCompRequestCmd ||
		(cmd.HasParent() && cmd.Parent().Name() == "completion")
	return isCobras || cmd.Annotations[groupAnnotation] != ""
}

// noContextAnnotation is the annotation of a command that warns of --context. Its value is the reason.
const noContextAnnotation = "no-context"

// WarnOfContext marks a command that acts on a cluster which no context can select. --context is no error, because an
// alias may pass it to every command. Call it after IgnoreGlobalFlags.
func WarnOfContext(cmd *cobra.Command, reason string) { cmd.Annotations[noContextAnnotation] = reason }

// ExpectsCluster reports whether a context has selected a cluster.
func (cc *Context) ExpectsCluster() bool { return cc.expected != nil }

// CheckStoreCluster returns an error if --context is for another cluster than that of a stopped node's store.
func (cc *Context) CheckStoreCluster(found shard.ClusterID) error {
	if cc.expected == nil || cc.expected.ID == found {
		return nil
	}
	return fmt.Errorf("context %q is for cluster %v, but the store belongs to cluster %v; check --store and --context",
		cc.expected.Context, cc.expected.ID, found)
}

// AcceptAnyCluster lets the command reach another cluster than that of --context.
func (cc *Context) AcceptAnyCluster() { cc.expected = nil }

// CheckContext returns an error unless the endpoints lead to the cluster of --context, if that is set. It is for a
// command that connects without package connection.
func (cc *Context) CheckContext(ctx context.Context) error {
	if cc.expected == nil {
		return nil
	}
	return cc.WithCluster(ctx, func(ctx context.Context, c *connection.Conn) error {
		_, err := connection.CallCluster(ctx, c, kiloraftpb.ClusterClient.Info, &kiloraftpb.InfoRequest{})
		return err
	})
}

// CurrentContext returns the connection flags of a command that has connected to t, without any secret.
func (cc *Context) CurrentContext(t connection.Target) (savedcontext.Context, error) {
	c := savedcontext.Context{Endpoints: t.Endpoints, Client: cc.Global.client, User: cc.UserName()}
	if strings.Contains(c.User, ":") {
		return c, Usagef("--user: a name with a colon may contain a password, so it cannot be saved; " +
			"save the context with a certificate or another user, and pass --user when you use it")
	}
	var dirErr, fileErr error
	if t.CertsDir != "" {
		c.CertsDir, dirErr = filepath.Abs(t.CertsDir)
	}
	if file := cc.user.readFrom; file != "" && file != "-" && !strings.HasPrefix(file, "/dev/") { // not a pipe
		c.PasswordFile, fileErr = filepath.Abs(file)
	}
	return c, errors.Join(dirErr, fileErr)
}
