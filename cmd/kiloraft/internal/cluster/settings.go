package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/syntax"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// settingRecord is a setting as JSON. Its values are numbers if Kind is "integer", booleans if
// it is "boolean", and else strings as `settings set` takes them.
type settingRecord struct {
	Name        string `json:"name"`
	Value       any    `json:"value"`
	Kind        string `json:"kind"` // "duration", "integer", "bytes", "boolean" or "text"
	Default     any    `json:"default"`
	Min         any    `json:"min"`
	Max         any    `json:"max"`
	Set         bool   `json:"set"` // false: the value is the default
	Description string `json:"description"`
	Problem     string `json:"problem,omitempty"` // why nodes cannot read the setting
	zeroAllowed bool   // besides Min to Max
}

func newSettingRecord(s *kiloraftpb.Setting) settingRecord {
	value := func(text string) any {
		if _, err := strconv.ParseInt(text, 10, 64); err == nil && s.GetKind() == "integer" {
			return json.Number(text)
		}
		if on, err := strconv.ParseBool(text); err == nil && s.GetKind() == "boolean" {
			return on
		}
		return text
	}
	return settingRecord{Name: s.GetName(), Value: value(s.GetValue()), Kind: s.GetKind(), Default: value(s.GetDefault()),
		Min: value(s.GetMin()), Max: value(s.GetMax()), Set: s.GetSet(), Description: s.GetDoc(), Problem: s.GetProblem(), zeroAllowed: s.GetZeroAllowed()}
}

func settingsListCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List all settings and their values",
		Long:  "List all cluster settings with their current, default and allowed values.",
		Example: `  kiloraft settings list
  kiloraft settings list -o json`,
		Args: cli.NoArguments,
		RunE: cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
			response, err := c.ListSettings(ctx)
			if err != nil {
				return err
			}
			records := output.ConvertAll(response.GetSettings(), newSettingRecord)
			return cc.Print(records, func(w io.Writer) error { return writeSettingTable(w, records) })
		}),
	}
}

func settingsGetCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "get NAME",
		Short: "Print the value of a setting",
		Example: `  kiloraft settings get kv.retention
  kiloraft settings get kv.retention -o json`,
		Args: cli.ArgumentNames(1, "NAME"),
		RunE: cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, args []string) error {
			response, err := c.ListSettings(ctx)
			if err != nil {
				return err
			}
			for _, s := range response.GetSettings() {
				if s.GetName() == syntax.SettingName(args[0]) {
					r := newSettingRecord(s)
					return cc.PrintLine(r, "%v", r.Value)
				}
			}
			return cli.Usagef("there is no setting %q; see `kiloraft settings list`", args[0])
		}),
	}
}

func writeSettingTable(w io.Writer, records []settingRecord) error {
	var rows [][]string
	for _, r := range records {
		allowed := fmt.Sprintf("%v to %v", r.Min, r.Max)
		switch {
		case r.Kind == "boolean":
			allowed = fmt.Sprintf("%v or %v", r.Min, r.Max)
		case r.Kind == "text":
			allowed = "see the description"
		case r.zeroAllowed:
			allowed = "0, or " + allowed
		}
		rows = append(rows, []string{r.Name, fmt.Sprint(r.Value), fmt.Sprint(r.Default), allowed, r.Description})
	}
	err := output.WriteTable(w, []string{"SETTING", "VALUE", "DEFAULT", "ALLOWED", "DESCRIPTION"}, rows)
	for _, r := range records {
		if r.Problem != "" {
			_, printErr := fmt.Fprintf(w, "%s: nodes cannot parse its value and are using the previous one; set it again: %s\n", r.Name, r.Problem)
			err = errors.Join(err, printErr)
		}
	}
	return err
}

// memberFlags are the flags of etcd that write a setting at each start.
var memberFlags = map[string]string{
	catalog.AuthTokenTTL:    "--auth-token-ttl",
	catalog.EtcdCompaction:  "--auto-compaction-retention",
	catalog.EtcdHistorySize: "--quota-backend-bytes",
}

func settingsSetCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "set NAME VALUE",
		Short: "Change a cluster setting",
		Long: "Change a cluster setting. All nodes apply the change within seconds, without a restart. For setting " +
			"names and allowed values, run `kiloraft settings list`. Specify durations in the form 90s, 10m, 12h " +
			"or 7d, and sizes in the form 64MiB or 1.5GiB.",
		Example: `  kiloraft settings set kv.retention 30m
  kiloraft settings set kv.drop_rate 100000`,
		Args: cli.ArgumentNames(2, "NAME", "VALUE"),
		RunE: cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, args []string) error {
			response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.SetSetting, newSetSettingRequest(args[0], args[1]))
			if invalid, ok := errors.AsType[*shard.InvalidError](err); ok {
				return cli.Usagef("%v", invalid)
			}
			if err != nil {
				return err
			}
			r := newSettingRecord(response.GetSetting())
			if flag := memberFlags[r.Name]; flag != "" {
				cc.PrintMessage("a member of `kiloraft etcd` that starts with %s replaces this value", flag)
			}
			return cc.PrintLine(r, "%s is now %v; all nodes apply it within seconds", r.Name, r.Value)
		}),
	}
}

func settingsResetCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:        "reset NAME",
		SuggestFor: []string{"unset"},
		Short:      "Reset a cluster setting to its default",
		Long: "Reset a cluster setting to its default, as if it had never been set. Members of `kiloraft etcd` choose " +
			"some settings themselves, from their flags or from etcd's defaults. Such a setting returns to the value " +
			"of the member that you connect to.",
		Example: `  kiloraft settings reset kv.retention
  kiloraft settings reset split.load -o json`,
		Args: cli.ArgumentNames(1, "NAME"),
		RunE: cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, args []string) error {
			request := &kiloraftpb.ResetSettingRequest{Name: syntax.SettingName(args[0])}
			response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.ResetSetting, request)
			if invalid, ok := errors.AsType[*shard.InvalidError](err); ok {
				return cli.Usagef("%v", invalid)
			}
			if err != nil {
				return err
			}
			r, origin := newSettingRecord(response.GetSetting()), "its default"
			if r.Set {
				origin = "as the member of `kiloraft etcd` sets it"
			}
			return cc.PrintLine(r, "%s is now %v, %s; all nodes apply it within seconds", r.Name, r.Value, origin)
		}),
	}
}

// newSetSettingRequest returns a request with the value in its canonical form.
// The node judges what this program does not know or allow: it may be newer.
func newSetSettingRequest(name, text string) *kiloraftpb.SetSettingRequest {
	q := &kiloraftpb.SetSettingRequest{Name: syntax.SettingName(name), Value: input.Clean(text)}
	if s, err := catalog.FindSetting(q.Name); err == nil {
		if v, err := s.ParseValue(text); err == nil {
			q.Value = v.Canonical()
		}
	}
	return q
}
